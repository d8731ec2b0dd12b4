package workers_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
	"github.com/willow-project/willow/clients/go/internal/workers"
)

func TestAPanicLeavesItsStackInTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{items: 1}
		if err := queue.run(t, func(context.Context, *willow.Item) error { panic("a fault") }); err != nil {
			t.Fatal(err)
		}
		stack, _ := queue.lastOutput.(string)
		if !strings.HasPrefix(stack, "panic: a fault\n") || !strings.Contains(stack, "stack_test.go") {
			t.Error(queue.lastOutput)
		}
	})
}

func TestALongStackKeepsBothEnds(t *testing.T) {
	for _, middle := range []string{"ü", "\x00", "\xff"} {
		output, stack := workers.StackOutput("first"+strings.Repeat(middle, 3000)+"last"), ""
		err := json.Unmarshal(output, &stack)
		if err != nil || len(output) > workers.MaxStack || !strings.HasPrefix(stack, "first") || !strings.HasSuffix(stack, "last") {
			t.Error(err, len(output), stack)
		}
	}
}

func TestTheLogOfAFailureNamesQueueKeysAndAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said bytes.Buffer
		servers := fake.NewServers(map[string]fake.Handler{"a": (&fakeQueue{items: 1}).answer})
		client := servers.Client(t, "a", willow.WithLogger(slog.New(slog.NewJSONHandler(&said, nil))))
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		err := client.Worker("q", func(context.Context, *willow.Item) error { return errors.New("no disk") }).Run(ctx)
		want := `"queue":"q","item":"1","key_values":{"n":1},"attempt":0,"error":"no disk"`
		if err != nil || !strings.Contains(said.String(), want) {
			t.Error(err, said.String())
		}
	})
}
