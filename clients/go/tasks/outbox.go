package tasks

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
)

// The parameters are text, so that no driver encodes the JSON a second time.
const insertRow = "INSERT INTO willow_outbox (queue, key_values, data, options) " +
	"VALUES ($1, $2::text::jsonb, $3::text::jsonb, $4::text::jsonb)"

// maxOutboxData is the table's bound for the data of a row, in bytes.
const maxOutboxData = 1 << 20

// An Outbox executes a statement in a PostgreSQL transaction. Make it with [OutboxOf].
type Outbox func(ctx context.Context, query string, arguments ...any) error

// OutboxOf adapts the method of a transaction that executes statements: tx.ExecContext of database/sql, or tx.Exec of pgx.
func OutboxOf[Result any](exec func(context.Context, string, ...any) (Result, error)) Outbox {
	return func(ctx context.Context, query string, arguments ...any) error {
		_, err := exec(ctx, query, arguments...)
		return err
	}
}

// EnqueueTx validates the input, and writes a job to the table willow_outbox. If the transaction commits, `willow relay`
// enqueues the job exactly once. This makes no request to Willow, so there is no handle. options can be nil.
func (t *Task[In, Out]) EnqueueTx(ctx context.Context, outbox Outbox, input In, options *EnqueueOptions) error {
	job, err := t.newJob(input, options)
	if err != nil {
		return t.wrap(err)
	}
	return t.wrap(t.app.enqueueMiddleware.around(func(ctx context.Context, jobs []*NewJob) error {
		for _, job := range jobs {
			row, err := rowOf(job)
			if err == nil {
				err = outbox(ctx, insertRow, row...)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})(ctx, []*NewJob{job}))
}

// rowOf returns the parameters of insertRow. It refuses what PostgreSQL would, because that would abort the transaction.
func rowOf(job *NewJob) ([]any, error) {
	var fields map[string]json.RawMessage
	var item bytes.Buffer
	encoder := json.NewEncoder(&item)
	encoder.SetEscapeHTML(false)
	if err := cmp.Or(encoder.Encode(itemOf(job.Request)), json.Unmarshal(item.Bytes(), &fields)); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidInput, err)
	}
	if bytes.Contains(bytes.ReplaceAll(item.Bytes(), []byte(`\\`), nil), []byte(`\u0000`)) {
		return nil, fmt.Errorf("%w: PostgreSQL cannot store U+0000 in JSON; remove it, or use []byte", ErrInvalidInput)
	}
	row, data := []any{job.Queue, string(fields["key_values"]), nil, nil}, fields["data"]
	if size := storedSize(data); size > maxOutboxData {
		return nil, fmt.Errorf("%w: it has %d bytes of JSON, and can have %d; store it elsewhere, and pass its address",
			ErrInvalidInput, size, maxOutboxData)
	} else if data != nil {
		row[2] = string(data)
	}
	delete(fields, "key_values")
	delete(fields, "data")
	options, err := json.Marshal(fields)
	row[3] = string(options)
	return row, err
}

// storedSize returns the length of compact JSON as PostgreSQL writes it: with a space after each comma and colon.
func storedSize(data []byte) int {
	size, isInString := len(data), false
	for i := 0; i < len(data); i++ {
		switch data[i] {
		case '\\':
			i++
		case '"':
			isInString = !isInString
		case ',', ':':
			if !isInString {
				size++
			}
		}
	}
	return size
}
