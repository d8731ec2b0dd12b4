package willow

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/willow-project/willow/clients/go/internal/transport"
	"github.com/willow-project/willow/clients/go/internal/values"
)

// ErrNoAnswer means that a server took longer than [WithTimeout] allows.
var ErrNoAnswer = transport.ErrNoResponse

// transportErrors makes the errors that the transport returns.
type transportErrors struct{}

func (transportErrors) Connection(server string, cause error) error {
	return &ConnectionError{Server: server, Err: cause}
}

func (transportErrors) Reply(server string, cause error) error {
	return &ReplyError{Server: server, Err: cause}
}

func (transportErrors) Refusal(request *transport.Request, body []byte) *transport.Refusal {
	refusal := new(Error)
	if json.Unmarshal(body, refusal) != nil || refusal.Code == "" {
		return nil
	}
	addDetails(refusal, request)
	decoded := &transport.Refusal{Err: refusalOf(refusal), Code: string(refusal.Code), Status: refusal.Status, Retryable: refusal.Retryable}
	if refusal.RetryAfter != nil {
		decoded.RetryAfter = refusal.RetryAfter.Duration()
	}
	return decoded
}

// maxNames is how many holders or limits an error names.
const maxNames = 3

// waitAdvice is for those who can wait.
const waitAdvice = "wait with `wait_ms`, or retry later"

// addDetails says in the Reason and the Advice of a refusal who or which is in the way. The server does not echo what the
// call was about.
func addDetails(refusal *Error, request *transport.Request) {
	if refusal.Circle != nil {
		// To wait longer would not help, and the server names every party to the deadlock.
		return
	}
	switch refusal.Code {
	case ErrLockHeld:
		refusal.Reason = heldLock(refusal, request.Payload)
		if refusal.Advice == "" {
			refusal.Advice = waitAdvice
		}
	case ErrLimitReached, ErrBacklogFull:
		if len(refusal.DeniedBy) == 0 {
			return
		}
		switch {
		case refusal.Code == ErrBacklogFull:
			refusal.Advice = "retry later"
		case refusal.Advice == "" && refusal.Detail != "":
			// The server says why it is useless to wait, or for how long.
			refusal.Advice = refusal.Detail
		default:
			refusal.Advice = waitAdvice
		}
		refusal.Reason = joinFirst(refusal.DeniedBy, usedLimit, "limits")
	case ErrQueueNotFound:
		addMissing(refusal, request, "queue", "POST /v1/queues")
	case ErrRuleNotFound:
		addMissing(refusal, request, "rule", "POST /v1/limiter/rules")
	case ErrOutcomeUnknown:
		// The client has retried it with the same id, which no other client knows.
		if !request.HasOwnID {
			if refusal.Reason == "" {
				refusal.Reason = refusal.Detail
			}
			refusal.Advice = "check whether the change was applied before you retry"
		}
	}
}

func addMissing(refusal *Error, request *transport.Request, kind, create string) {
	if len(request.Arguments) == 0 {
		return
	}
	refusal.Reason = "there is no " + kind + " " + request.Arguments[0]
	if request.Space != "" {
		refusal.Reason += " in the space " + request.Space
	}
	refusal.Advice = "create it with `" + create + "`"
}

// heldLock says, for example: the lock deploy=web is held by ci-7, free in 30 s at the latest, unless its lease is renewed
func heldLock(refusal *Error, request any) string {
	text := "the lock"
	if acquire, isAcquire := request.(AcquireRequest); isAcquire {
		locks := acquire.Locks
		if len(acquire.KeyValues) > 0 {
			locks = []LockSpec{{KeyValues: acquire.KeyValues}}
		}
		if len(locks) > 1 {
			text = "one of the locks"
		}
		text += " " + joinFirst(locks, func(lock LockSpec) string { return keyValuesText(lock.KeyValues) }, "locks")
	}
	text = strings.TrimSpace(text) + " is held"
	if len(refusal.Holders) > 0 {
		text += " by " + joinFirst(refusal.Holders, holderName, "holders")
	}
	if refusal.RetryAfter != nil {
		text += ", free in " + timeText(*refusal.RetryAfter) + " at the latest, unless its lease is renewed"
	}
	return text
}

func holderName(holder Holder) string {
	if holder.Owner == "" {
		return "an unnamed owner"
	}
	return holder.Owner
}

// usedLimit says, for example: gpu-jobs: 1 of 1 used for gpu_host=g1
func usedLimit(limit Blocking) string {
	name := limit.RuleName
	if limit.OverrideName != "" {
		name = limit.OverrideName
	}
	text := fmt.Sprintf("%s: %d of %d used", name, limit.Used, limit.Limit)
	if limit.Per != nil {
		text += " within " + timeText(*limit.Per)
	}
	if len(limit.Bucket) > 0 {
		text += " for " + keyValuesText(limit.Bucket)
	}
	if limit.Requested > 1 {
		text += fmt.Sprintf(", and you ask for %d", limit.Requested)
	}
	return text
}

// joinFirst joins the first ones, and counts the others.
func joinFirst[T any](all []T, text func(T) string, kind string) string {
	var names []string
	for _, one := range all[:min(len(all), maxNames)] {
		names = append(names, text(one))
	}
	joined := strings.Join(names, ", ")
	if left := len(all) - maxNames; left > 0 {
		joined += fmt.Sprintf(" and %d other %s", left, kind)
	}
	return joined
}

// keyValuesText writes key values as on the command line, such as deploy=web env=test.
func keyValuesText(keyValues KV) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(keyValues)) {
		text := fmt.Sprint(keyValues[key])
		if at, isTime := keyValues[key].(time.Time); isTime {
			text = at.UTC().Format(values.TimeLayout)
		}
		if text == "" || strings.ContainsAny(text, " \t\r\n,;\"") {
			text = fmt.Sprintf("%q", text)
		}
		pairs = append(pairs, key+"="+text)
	}
	return strings.Join(pairs, " ")
}

// timeText rounds up, so that it is not too early: 30 s, 5 min, 3 h or 30 days.
func timeText(time Millis) string {
	size, unit := Millis(1000), "s"
	for _, larger := range []struct {
		size Millis
		unit string
	}{{60_000, "min"}, {3_600_000, "h"}, {86_400_000, "days"}} {
		if time >= 2*larger.size {
			size, unit = larger.size, larger.unit
		}
	}
	return fmt.Sprintf("%d %s", (time+size-1)/size, unit)
}
