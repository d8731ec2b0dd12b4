package tasks

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"

	willow "github.com/willow-project/willow/clients/go"
)

// A source is the input of a job, and its JSON before any middleware.
type source struct {
	pointer any
	data    json.RawMessage
}

// useEarlierForm reports whether a refused job is worth sending again, and if so, gives it the data of an earlier library: with
// durations in nanoseconds, and null for nil fields. The server recognizes a repeat only by equal data.
func (j *NewJob) useEarlierForm(refusal error) bool {
	isConflict := errors.Is(refusal, willow.ErrIdempotencyKeyReused) || errors.Is(refusal, willow.ErrItemGroupConflict)
	sent, _ := j.Request.Data.(json.RawMessage)
	if !isConflict || j.source == nil || !bytes.Equal(sent, j.source.data) {
		return false
	}
	if input := reflect.ValueOf(j.source.pointer).Elem(); input.Kind() == reflect.Slice && input.IsNil() {
		// All versions send an empty list.
		return false
	}
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	if encoder.Encode(j.source.pointer) != nil {
		return false
	}
	earlier := json.RawMessage(bytes.TrimSpace(buffer.Bytes()))
	j.Request.Data = earlier
	return !bytes.Equal(earlier, sent)
}

// useEarlierForms is [NewJob.useEarlierForm] for the first of these jobs, which have these results.
func useEarlierForms(jobs []*NewJob, results []willow.EnqueueResult) (hasChanged bool) {
	for i, result := range results {
		if result.Error != nil && jobs[i].useEarlierForm(result.Error) {
			hasChanged = true
		}
	}
	return hasChanged
}
