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

// maxEquivalentData is the server's bound, in bytes.
const maxEquivalentData = 64 << 10

// earlierForm returns the data of an earlier library, if that differs: with durations in nanoseconds, and null for nil fields.
func (j *NewJob) earlierForm() json.RawMessage {
	sent, _ := j.Request.Data.(json.RawMessage)
	if j.source == nil || !bytes.Equal(sent, j.source.data) {
		return nil
	}
	if input := reflect.ValueOf(j.source.pointer).Elem(); input.Kind() == reflect.Slice && input.IsNil() {
		// All versions send an empty list.
		return nil
	}
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(j.source.pointer)
	if earlier := bytes.TrimSpace(buffer.Bytes()); err == nil && !bytes.Equal(earlier, sent) {
		return earlier
	}
	return nil
}

// declareEarlierForm lets the server recognize a repeat of the idempotency key or the map, whichever library comes first.
func (j *NewJob) declareEarlierForm() {
	if j.Request.IdempotencyKey == "" && j.Request.GroupIndex == nil || j.Request.Declared == nil {
		return
	}
	if earlier := j.earlierForm(); len(earlier) <= maxEquivalentData {
		j.Request.Declared.EquivalentData = string(earlier)
	}
}

// earlierRequests returns the job as an earlier library has sent it, and as it was sent before its task was renamed.
func (j *NewJob) earlierRequests() (requests []willow.EnqueueRequest) {
	forms := []willow.EnqueueRequest{j.Request}
	if earlier := j.earlierForm(); earlier != nil {
		forms = append(forms, j.Request)
		forms[1].Data = earlier
	}
	requests = append(requests, forms[1:]...)
	// A middleware can add jobs of its own.
	if j.task == nil {
		return requests
	}
	for _, alias := range j.task.aliases {
		for _, form := range forms {
			form.KeyValues = withKey(form.KeyValues, taskKey, alias)
			requests = append(requests, form)
		}
	}
	return requests
}

// mayBeRepeat reports whether one of the [NewJob.earlierRequests] may succeed after this refusal in a batch.
func (j *NewJob) mayBeRepeat(refusal error) bool {
	return errors.Is(refusal, willow.ErrIdempotencyKeyReused) && j.earlierRequests() != nil
}

// useEarlierForm reports whether a refused job is worth sending again, and if so, gives it the data of an earlier library.
// Members of an earlier map and large jobs need this.
func (j *NewJob) useEarlierForm(refusal error) bool {
	if !errors.Is(refusal, willow.ErrIdempotencyKeyReused) && !errors.Is(refusal, willow.ErrItemGroupConflict) {
		return false
	}
	earlier := j.earlierForm()
	if earlier != nil {
		j.Request.Data = earlier
	}
	return earlier != nil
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
