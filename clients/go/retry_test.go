package willow

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestIfOneServerFailsTheNextGetsTheSameRequest(t *testing.T) {
	for name, bad := range map[string]answer{
		"hangs up": hangsUp, "hangs": hangs, "no leader": refuses(ErrNoLeader, 503, ""), "a proxy": answers(503, "<html>"),
		"stops": refuses(ErrShuttingDown, 503, ""), "unknown outcome": refuses(ErrOutcomeUnknown, 503, ""),
	} {
		synctest.Test(t, func(t *testing.T) {
			servers := newFakes(map[string]answer{"bad": bad, "good": answers(200, acquired)})
			client := servers.client(t, "bad,good")
			for range 2 {
				if err := acquire(client, 1000); err != nil {
					t.Fatal(name, err)
				}
			}
			atBad, atGood := servers.requests("bad"), servers.requests("good")
			if len(atBad) != 1 || len(atGood) != 2 {
				t.Fatalf("%s: the client must stay with the server that answers: %v %v", name, atBad, atGood)
			}
			if atBad[0] != atGood[0] || atBad[0].key == "" || atGood[1].key == atGood[0].key {
				t.Errorf("%s: a repeat needs the same body and id, and another call another id: %v %v", name, atBad, atGood)
			}
		})
	}
}

func TestStoppedServersAndRemovedNodesAreSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{
			"gone": isGone, "removed": refuses(ErrNodeRemoved, 503, ""), "good": answers(200, acquired),
		})
		began := time.Now()
		if err := acquire(servers.client(t, "gone,removed,good"), 0); err != nil {
			t.Fatal(err)
		}
		if time.Since(began) > 0 || len(servers.requests("removed")) != 1 {
			t.Error("each server is tried once, and without a pause")
		}
	})
}

func TestARefusalIsNotSentToAnotherServer(t *testing.T) {
	holders := `, "holders": [{"owner": "ci", "mode": "exclusive", "token": 9007199254740993, "depth": 1, "held_for_ms": 1,
		"expires_in_ms": 2}], "position": 1`
	servers := newFakes(map[string]answer{"a": refuses(ErrLockHeld, 409, holders), "b": answers(200, acquired)})
	err := acquire(servers.client(t, "a,b"), 0)
	var held *LockHeldError
	if !errors.As(err, &held) || held.Holders[0].Owner != "ci" || held.Holders[0].Token != 9007199254740993 {
		t.Errorf("the error must carry the holders: %#v", err)
	}
	var refusal *Error
	if !errors.Is(err, ErrLockHeld) || errors.Is(err, ErrLimitReached) || !errors.As(err, &refusal) || refusal.Status != 409 {
		t.Errorf("the error must have its code: %v", err)
	}
	if len(servers.requests("b")) != 0 {
		t.Error("the other server would say the same")
	}
}

func TestCallsOutlastAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": refuses(ErrNoLeader, 503, `, "retry_after_ms": 500`)})
		began := time.Now()
		err := acquire(servers.client(t, "a"), 0)
		if took := time.Since(began); !errors.Is(err, ErrNoLeader) || took < 10*time.Second || took > 20*time.Second {
			t.Error(err, took)
		}
	})
}

func TestStormsOfRefusalsEnd(t *testing.T) {
	for name, storm := range map[string]answer{
		"overloaded": refuses(ErrOverloaded, 503, ""), "quota": refuses(ErrQuotaReached, 429, ""), "a proxy": answers(429, ""),
		"a proxy with HTTP/2": answers(500, ""),
		"a newer code":        refuses("FROM_THE_FUTURE", 503, ""),
	} {
		synctest.Test(t, func(t *testing.T) {
			servers := newFakes(map[string]answer{"a": storm})
			err := acquire(servers.client(t, "a"), 0)
			requests := servers.requests("a")
			if err == nil || !Retryable(err) && name != "a newer code" {
				t.Error(name, err)
			}
			// The last one gives back what the call may have been granted.
			if tries := len(requests); name != "a newer code" && (tries < DefaultRetryPolicy.Attempts || tries > 2*DefaultRetryPolicy.Attempts) {
				t.Error(name, tries)
			}
		})
	}
}

func TestTheServerMayAskForMoreTimeButNotForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{
			"short": refuses(ErrQueueFull, 429, `, "retry_after_ms": 1500`), "long": refuses(ErrQueueFull, 429, `, "retry_after_ms": 60000`),
		})
		began := time.Now()
		if err := acquire(servers.client(t, "short"), 0); err == nil || time.Since(began) < 6*time.Second {
			t.Error("too early", err, time.Since(began))
		}
		began = time.Now()
		if err := acquire(servers.client(t, "long"), 0); err == nil || time.Since(began) > 0 {
			t.Error("the caller decides on a long wait", err, time.Since(began))
		}
	})
}

func TestAWaitCountsOnlyForTheServerThatAsksForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		full := refuses(ErrDiskFull, 503, `, "retry_after_ms": 5000`)
		servers := newFakes(map[string]answer{"full": full, "good": answers(200, acquired)})
		began := time.Now()
		if err := acquire(servers.client(t, "full,good"), 0); err != nil || time.Since(began) > 0 {
			t.Error("the next server may have room", err, time.Since(began))
		}
		servers = newFakes(map[string]answer{"a": full, "b": refuses(ErrDiskFull, 503, `, "retry_after_ms": 1000`)})
		began = time.Now()
		if err := acquire(servers.client(t, "a,b"), 0); !errors.Is(err, ErrDiskFull) || time.Since(began) < 4*time.Second {
			t.Error("one of them may have room soon", err, time.Since(began))
		}
		servers = newFakes(map[string]answer{"a": full, "b": full})
		began = time.Now()
		if err := acquire(servers.client(t, "a,b"), 0); !errors.Is(err, ErrDiskFull) || time.Since(began) > 0 {
			t.Error("the caller decides on a long wait", err, time.Since(began))
		}
	})
}

func TestTheTimeLimitHoldsForAllTriesTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": hangs, "b": isGone})
		began := time.Now()
		err := acquire(servers.client(t, "a,b", WithTimeout(5*time.Second), WithAttemptTimeout(time.Second)), 10_000)
		if took := time.Since(began); took > 15*time.Second {
			t.Error("this took", took)
		}
		if !errors.Is(err, ErrNoAnswer) {
			t.Error("not the error of the stopped server:", err)
		}
	})
}

func TestACallEndsWithItsContextAndGivesBackWhatItMayHave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cancelled := `{"undone": true}`
		servers := newFakes(map[string]answer{"a": hangs})
		client := servers.client(t, "a")
		reason := errors.New("nobody needs it")
		ctx, cancel := context.WithCancelCause(context.Background())
		time.AfterFunc(time.Second, func() {
			servers.set("a", answers(200, cancelled))
			cancel(reason)
		})
		_, err := client.Queue("q").Dequeue(ctx, DequeueRequest{Wait: 60_000})
		if !errors.Is(err, context.Canceled) || !errors.Is(err, reason) {
			t.Error("the error must say why", err)
		}
		if err := client.Close(); err != nil {
			t.Error(err)
		}
		requests := servers.requests("a")
		if len(requests) != 2 || requests[1].path != "/v1/requests/cancel" || requests[0].key == "" {
			t.Fatal(requests)
		}
		if want := `{"request_id":"` + requests[0].key + `"}` + "\n"; requests[1].body != want {
			t.Error(requests[1].body, "is not", want)
		}
	})
}

func TestAddresses(t *testing.T) {
	for _, good := range []string{"http://a:1", "http://a:1, http://b:2,https://c", "https://a/willow/"} {
		if _, err := New(good); err != nil {
			t.Error(err)
		}
	}
	for _, bad := range []string{"", ",", "http://a:1,ftp://b:2", "http://a:1,b", "a:1", "http://u:p@a:1"} {
		if _, err := New(bad); err == nil {
			t.Error(bad)
		}
	}
}

const waiting = `{"status": "waiting"}`

func TestALongWaitIsOneCallSentAgainAndAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const wait = 24 * time.Hour
		servers := newFakes(map[string]answer{})
		began := time.Now()
		part := func(request *http.Request) (*http.Response, error) {
			if time.Since(began) > wait-time.Minute {
				return answers(200, acquired)(request)
			}
			time.Sleep(waitPart)
			return answers(202, waiting)(request)
		}
		servers.set("a", part)
		// The other server continues after some hours, and at its end, a proxy gives up too early.
		time.AfterFunc(5*time.Hour, func() { servers.set("a", isGone); servers.set("b", part) })
		time.AfterFunc(10*time.Hour, func() {
			servers.set("b", func(request *http.Request) (*http.Response, error) {
				time.Sleep(waitPart / 2)
				if time.Since(began) > wait-time.Minute {
					return answers(200, acquired)(request)
				}
				return answers(504, "<html>")(request)
			})
			servers.set("a", part)
		})
		client := servers.client(t, "a,b")
		if err := acquire(client, MillisOf(wait)); err != nil {
			t.Fatal(err, time.Since(began))
		}
		_ = client.Close()
		requests := append(servers.requests("a"), servers.requests("b")...)
		for _, request := range requests {
			if request != requests[0] || request.prefer != "wait=25" {
				t.Fatal("the server would not know the call:", request)
			}
		}
		if len(requests) < 2000 || len(requests) > 10_000 {
			t.Error(len(requests))
		}
	})
}

func TestAWaitSurvivesTheRestartOfTheOnlyServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": func(request *http.Request) (*http.Response, error) {
			time.Sleep(waitPart)
			return answers(202, waiting)(request)
		}})
		time.AfterFunc(time.Hour+time.Second, func() { servers.set("a", isGone) })
		time.AfterFunc(time.Hour+waitPart+10*time.Second, func() { servers.set("a", answers(200, acquired)) })
		client := servers.client(t, "a")
		if err := acquire(client, MillisOf(24*time.Hour)); err != nil {
			t.Error(err)
		}
		servers.set("a", hangsUp)
		time.AfterFunc(time.Millisecond, func() { servers.set("a", isGone) })
		time.AfterFunc(10*time.Second, func() { servers.set("a", answers(200, acquired)) })
		if err := acquire(client, MillisOf(24*time.Hour)); err != nil {
			t.Error("it stops when the call has just begun to wait:", err)
		}
		servers.set("a", isGone)
		began := time.Now()
		if err := acquire(servers.client(t, "a"), MillisOf(24*time.Hour)); err == nil || time.Since(began) > 2*time.Second {
			t.Error("a wrong address must be noticed soon", err, time.Since(began))
		}
	})
}

func TestAWaitGoesOnHoweverLongItsServerIsAway(t *testing.T) {
	for name, last := range map[string]answer{
		"still waits": answers(202, waiting), "breaks": hangsUp, "a proxy": answers(502, ""),
		"stops":         refuses(ErrShuttingDown, 503, `, "retry_after_ms": 1000`),
		"asks for time": refuses(ErrDiskFull, 503, `, "retry_after_ms": 3600000`),
	} {
		synctest.Test(t, func(t *testing.T) {
			servers, longest, previous := newFakes(map[string]answer{}), time.Duration(0), time.Now()
			away := func(request *http.Request) (*http.Response, error) {
				longest, previous = max(longest, time.Since(previous)), time.Now()
				return isGone(request)
			}
			servers.set("a", func(request *http.Request) (*http.Response, error) {
				servers.set("a", away)
				return last(request)
			})
			time.AfterFunc(time.Hour, func() { servers.set("a", answers(200, acquired)) })
			var said strings.Builder
			policy := DefaultRetryPolicy
			policy.MaxDelay = time.Minute
			client := servers.client(t, "a", WithRetryPolicy(policy), WithLogger(slog.New(slog.NewTextHandler(&said, nil))))
			if err := acquire(client, MillisOf(3*time.Hour)); err != nil || longest > queuedPause {
				t.Error(name, err, "the longest pause was", longest)
			}
			if strings.Count(said.String(), "\n") != 1 {
				t.Errorf("%s: somebody must hear of it, but once: %s", name, &said)
			}
		})
	}
}

func TestAWaitIsNotRetriedWithoutRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": hangsUp})
		client := servers.client(t, "a", WithRetryPolicy(RetryPolicy{Attempts: 1}))
		if err := acquire(client, 60_000); err == nil {
			t.Error("it must say that the server has hung up")
		}
		_ = client.Close()
		if requests := servers.requests("a"); len(requests) != 2 {
			t.Error("one call, and one that gives back what it may have been granted:", requests)
		}
	})
}

// A program or its machine can stand still while it is first in the wait queue. Then its lease ends before it can be renewed.
func TestASuspendedWaiterWaitsAgain(t *testing.T) {
	const wait = time.Minute
	for what, take := range map[string]func(*Client) error{
		"/v1/locks": func(client *Client) error {
			lock, err := client.Lock(context.Background(), KV{"a": 1}, Wait(wait))
			if err != nil {
				return err
			}
			return lock.Release(context.Background())
		},
		"/v1/limiter/counters/increment": func(client *Client) error {
			hold, err := client.Hold(context.Background(), KV{"a": 1}, Wait(wait))
			if err != nil {
				return err
			}
			return hold.Release(context.Background())
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var waits []string
			servers := newFakes(map[string]answer{})
			servers.set("a", func(request *http.Request) (*http.Response, error) {
				switch {
				case request.URL.Path == "/v1/locks/"+lockID+"/heartbeat":
					return refuses(ErrSessionExpired, 410, "")(request)
				case request.URL.Path == "/v1/limiter/holds/heartbeat":
					return refuses(ErrHoldNotFound, 404, "")(request)
				case request.URL.Path != what:
					return answers(200, "{}")(request)
				}
				requests := servers.requests("a")
				_, after, _ := strings.Cut(requests[len(requests)-1].body, `"wait_ms":`)
				waits = append(waits, after[:5])
				if len(waits) == 1 {
					time.Sleep(20 * time.Second)
				}
				return answers(200, acquired)(request)
			})
			if err := take(servers.client(t, "a")); err != nil || len(waits) != 2 || waits[0] != "60000" || waits[1] != "40000" {
				t.Error(what, err, waits)
			}
		})
	}
}

func TestAServerMayRestartWhenItIsYourTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{})
		servers.set("a", func(request *http.Request) (*http.Response, error) {
			time.Sleep(20 * time.Second)
			servers.set("a", isGone)
			time.AfterFunc(20*time.Second, func() { servers.set("a", answers(200, acquired)) })
			return answers(200, acquired)(request)
		})
		lock, err := servers.client(t, "a").Lock(context.Background(), KV{"a": 1}, Wait(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		if err := lock.Release(context.Background()); err != nil || len(lock.Grants()) != 1 {
			t.Error(err)
		}
	})
}

func TestAnOldServerAnswersAWaitAtItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const wait = 5 * time.Minute
		began := time.Now()
		servers := newFakes(map[string]answer{"a": func(request *http.Request) (*http.Response, error) {
			select {
			case <-time.After(time.Until(began.Add(wait))):
				return refuses(ErrLockHeld, 409, "")(request)
			case <-request.Context().Done():
				return nil, request.Context().Err()
			}
		}})
		err := acquire(servers.client(t, "a"), MillisOf(wait))
		if took := time.Since(began); !errors.Is(err, ErrLockHeld) || took != wait {
			t.Error(err, took)
		}
	})
}

func TestARefusalAfterALostAnswerGivesBackWhatTheFirstTryMayHave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{})
		servers.set("a", func(request *http.Request) (*http.Response, error) {
			if len(servers.requests("a")) == 1 {
				return hangsUp(request)
			}
			return refuses(ErrQuotaReached, 429, "")(request)
		})
		client := servers.client(t, "a")
		if err := acquire(client, 0); !errors.Is(err, ErrQuotaReached) {
			t.Error(err)
		}
		_ = client.Close()
		requests := servers.requests("a")
		if !strings.Contains(requests[len(requests)-1].body, requests[0].key) {
			t.Error("the lock is kept until its lease ends:", requests)
		}
	})
}

func TestErrorsAboutAddressesHaveNoPassword(t *testing.T) {
	for _, address := range []string{"http://me:hidden@a:1", "http://me:hid%den@a:1", "http://a:1?token=hidden", "me:hidden@a"} {
		if _, err := New(address); err == nil || strings.Contains(err.Error(), "hid") {
			t.Error(err)
		}
	}
}

func TestATimeoutOfZeroIsRefused(t *testing.T) {
	for _, option := range []Option{WithTimeout(0), WithAttemptTimeout(-time.Second)} {
		if _, err := New("http://a:1", option); err == nil {
			t.Error("every call would fail")
		}
	}
}
