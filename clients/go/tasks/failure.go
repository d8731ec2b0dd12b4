package tasks

import (
	"encoding/json"
	"maps"
	"reflect"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks/internal/wire"
)

// A Failure is the input of a failure handler: see [Options.OnFailure]. It describes a job that has become a dead letter.
type Failure struct {
	ID    willow.ID `json:"id"`
	Task  string    `json:"task"`
	Queue string    `json:"queue"`
	// Its key values.
	Keys willow.KV `json:"keys"`
	// The error of its last attempt, or why it never ran.
	Reason   string       `json:"reason"`
	Death    willow.Death `json:"death"`
	Attempts int          `json:"attempts"`
	// Its input, which is not validated, because it may be the cause. For a merge, these are its further arguments.
	Input json.RawMessage `json:"input"`
}

// DecodeInput decodes the input of the failed job as its task would, but without validation.
func (f Failure) DecodeInput(into any) error { return wire.Unmarshal(f.Input, into) }

func failureOf(item *willow.Item) Failure {
	failed, keys := item.Failure, maps.Clone(item.KeyValues)
	// The item has the task of the handler.
	if delete(keys, taskKey); failed.Task != "" {
		keys[taskKey] = failed.Task
	}
	return Failure{
		ID: failed.Item, Task: failed.Task, Queue: failed.Queue, Keys: keys,
		Reason: failed.Reason, Death: failed.Death, Attempts: int(failed.Attempts),
		Input: wire.WithDefaults(jsonOf(item), item.Defaults, reflect.TypeFor[json.RawMessage]()),
	}
}
