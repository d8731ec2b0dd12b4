package transport

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

func TestCallsHaveTheHashesOfTheCommonVectors(t *testing.T) {
	var vectors []struct {
		Path, Item string
		Body       json.RawMessage
		Hash       *uint32
	}
	text, err := os.ReadFile("../../../conformance/partitions.json")
	if err != nil || json.Unmarshal(text, &vectors) != nil {
		t.Fatal("cannot read the vectors", err)
	}
	for _, vector := range vectors {
		arguments := []string{"jobs", vector.Item}[:strings.Count(vector.Path, "{")]
		request := NewRequest("POST "+vector.Path, arguments...)
		request.Body = vector.Body
		hash, ok := request.partitionHash("tenant")
		if ok != (vector.Hash != nil) || ok && hash != *vector.Hash {
			t.Errorf("%s %s: got %d, %t", vector.Path, vector.Body, hash, ok)
		}
	}
}
