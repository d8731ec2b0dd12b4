package calls_test

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

func TestBytesArriveAsTheyAre(t *testing.T) {
	given := []byte("\x00\xff<a>")
	client, queue := live.NewQueue(t, willow.EnqueueRequest{Data: given}, willow.EnqueueRequest{Data: []byte(`{"n":1}`)})
	batch := willow.EnqueueBatchRequest{Items: []willow.NewItem{{KeyValues: willow.KV{"a": 1}, Data: given}}}
	if _, err := queue.EnqueueBatch(t.Context(), batch); err != nil {
		t.Fatal(err)
	}
	if _, isSame := batch.Items[0].Data.([]byte); !isSame {
		t.Error("the request of the caller has changed")
	}
	var got [][]byte
	work := func(_ context.Context, item *willow.Item) error {
		data, err := item.Bytes()
		var decoded []byte
		if err := item.Decode(&decoded); err != nil || !bytes.Equal(decoded, data) {
			t.Errorf("%v: %q", err, decoded)
		}
		var object struct{ N int }
		if err := item.Decode(&object); (err == nil) != (object.N == 1) {
			t.Errorf("%v: %v", err, object)
		}
		got = append(got, data)
		return err
	}
	if err := client.Worker("q", work).RunUntilEmpty(t.Context()); err != nil {
		t.Fatal(err)
	}
	if len(got) != 3 || !bytes.Equal(got[0], given) || string(got[1]) != `{"n":1}` || !bytes.Equal(got[2], given) {
		t.Errorf("%q", got)
	}
}

func TestOtherDataIsJSON(t *testing.T) {
	object := struct {
		N int `json:"n"`
	}{1}
	client, _ := live.NewQueue(t, willow.EnqueueRequest{Data: object}, willow.EnqueueRequest{Data: "text"},
		willow.EnqueueRequest{Data: json.RawMessage(`{"b":2}`)})
	var got []string
	work := func(_ context.Context, item *willow.Item) error {
		got = append(got, string(item.Data)+" "+item.ContentType)
		return nil
	}
	if err := client.Worker("q", work).RunUntilEmpty(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := []string{`{"n":1} application/json`, `"text" application/json`, `{"b":2} application/json`}
	if !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}
