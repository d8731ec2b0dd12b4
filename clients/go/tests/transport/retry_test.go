package transport_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
	"github.com/willow-project/willow/clients/go/internal/transport"
)

func TestIfOneServerFailsTheNextGetsTheSameRequest(t *testing.T) {
	for name, bad := range map[string]fake.Handler{
		"hangs up": fake.HangsUp, "hangs": fake.Hangs, "no leader": fake.Refuses(willow.ErrNoLeader, 503, ""), "a proxy": fake.Responds(503, "<html>"),
		"stops": fake.Refuses(willow.ErrShuttingDown, 503, ""), "unknown outcome": fake.Refuses(willow.ErrOutcomeUnknown, 503, ""),
	} {
		synctest.Test(t, func(t *testing.T) {
			servers := fake.NewServers(map[string]fake.Handler{"bad": bad, "good": fake.Responds(200, fake.Acquired)})
			client := servers.Client(t, "bad,good")
			for range 2 {
				if err := fake.Acquire(client, 1000); err != nil {
					t.Fatal(name, err)
				}
			}
			atBad, atGood := servers.Requests("bad"), servers.Requests("good")
			if len(atBad) != 1 || len(atGood) != 2 {
				t.Fatalf("%s: the client must stay with the server that answers: %v %v", name, atBad, atGood)
			}
			if atBad[0] != atGood[0] || atBad[0].Key == "" || atGood[1].Key == atGood[0].Key {
				t.Errorf("%s: a repeat needs the same body and id, and another call another id: %v %v", name, atBad, atGood)
			}
		})
	}
}

func TestStoppedServersAndRemovedNodesAreSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{
			"gone": fake.IsGone, "removed": fake.Refuses(willow.ErrNodeRemoved, 503, ""), "good": fake.Responds(200, fake.Acquired),
		})
		began := time.Now()
		if err := fake.Acquire(servers.Client(t, "gone,removed,good"), 0); err != nil {
			t.Fatal(err)
		}
		if time.Since(began) > 0 || len(servers.Requests("removed")) != 1 {
			t.Error("each server is tried once, and without a pause")
		}
	})
}

func TestARefusalIsNotSentToAnotherServer(t *testing.T) {
	holders := `, "holders": [{"owner": "ci", "mode": "exclusive", "token": 9007199254740993, "depth": 1, "held_for_ms": 1,
		"expires_in_ms": 2}], "position": 1`
	servers := fake.NewServers(map[string]fake.Handler{"a": fake.Refuses(willow.ErrLockHeld, 409, holders), "b": fake.Responds(200, fake.Acquired)})
	err := fake.Acquire(servers.Client(t, "a,b"), 0)
	var held *willow.LockHeldError
	if !errors.As(err, &held) || held.Holders[0].Owner != "ci" || held.Holders[0].Token != 9007199254740993 {
		t.Errorf("the error must carry the holders: %#v", err)
	}
	var refusal *willow.Error
	if !errors.Is(err, willow.ErrLockHeld) || errors.Is(err, willow.ErrLimitReached) || !errors.As(err, &refusal) || refusal.Status != 409 {
		t.Errorf("the error must have its code: %v", err)
	}
	if len(servers.Requests("b")) != 0 {
		t.Error("the other server would say the same")
	}
}

func TestCallsOutlastAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.Refuses(willow.ErrNoLeader, 503, `, "retry_after_ms": 500`)})
		began := time.Now()
		err := fake.Acquire(servers.Client(t, "a"), 0)
		if took := time.Since(began); !errors.Is(err, willow.ErrNoLeader) || took < 10*time.Second || took > 20*time.Second {
			t.Error(err, took)
		}
	})
}

func TestStormsOfRefusalsEnd(t *testing.T) {
	for name, storm := range map[string]fake.Handler{
		"overloaded": fake.Refuses(willow.ErrOverloaded, 503, ""), "quota": fake.Refuses(willow.ErrQuotaReached, 429, ""), "a proxy": fake.Responds(429, ""),
		"a proxy with HTTP/2": fake.Responds(500, ""),
		"a newer code":        fake.Refuses("FROM_THE_FUTURE", 503, ""),
	} {
		synctest.Test(t, func(t *testing.T) {
			servers := fake.NewServers(map[string]fake.Handler{"a": storm})
			err := fake.Acquire(servers.Client(t, "a"), 0)
			requests := servers.Requests("a")
			if err == nil || !willow.Retryable(err) && name != "a newer code" {
				t.Error(name, err)
			}
			// The last one gives back what the call may have been granted.
			if tries := len(requests); name != "a newer code" && (tries < willow.DefaultRetryPolicy.Attempts || tries > 2*willow.DefaultRetryPolicy.Attempts) {
				t.Error(name, tries)
			}
		})
	}
}

func TestTheServerMayAskForMoreTimeButNotForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{
			"short": fake.Refuses(willow.ErrQueueFull, 429, `, "retry_after_ms": 1500`), "long": fake.Refuses(willow.ErrQueueFull, 429, `, "retry_after_ms": 60000`),
		})
		began := time.Now()
		if err := fake.Acquire(servers.Client(t, "short"), 0); err == nil || time.Since(began) < 6*time.Second {
			t.Error("too early", err, time.Since(began))
		}
		began = time.Now()
		if err := fake.Acquire(servers.Client(t, "long"), 0); err == nil || time.Since(began) > 0 {
			t.Error("the caller decides on a long wait", err, time.Since(began))
		}
	})
}

func TestAWaitCountsOnlyForTheServerThatAsksForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		full := fake.Refuses(willow.ErrDiskFull, 503, `, "retry_after_ms": 5000`)
		servers := fake.NewServers(map[string]fake.Handler{"full": full, "good": fake.Responds(200, fake.Acquired)})
		began := time.Now()
		if err := fake.Acquire(servers.Client(t, "full,good"), 0); err != nil || time.Since(began) > 0 {
			t.Error("the next server may have room", err, time.Since(began))
		}
		servers = fake.NewServers(map[string]fake.Handler{"a": full, "b": fake.Refuses(willow.ErrDiskFull, 503, `, "retry_after_ms": 1000`)})
		began = time.Now()
		if err := fake.Acquire(servers.Client(t, "a,b"), 0); !errors.Is(err, willow.ErrDiskFull) || time.Since(began) < 4*time.Second {
			t.Error("one of them may have room soon", err, time.Since(began))
		}
		servers = fake.NewServers(map[string]fake.Handler{"a": full, "b": full})
		began = time.Now()
		if err := fake.Acquire(servers.Client(t, "a,b"), 0); !errors.Is(err, willow.ErrDiskFull) || time.Since(began) > 0 {
			t.Error("the caller decides on a long wait", err, time.Since(began))
		}
	})
}

func TestTheTimeLimitHoldsForAllTriesTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.Hangs, "b": fake.IsGone})
		began := time.Now()
		err := fake.Acquire(servers.Client(t, "a,b", willow.WithTimeout(5*time.Second), willow.WithAttemptTimeout(time.Second)), 10_000)
		if took := time.Since(began); took > 15*time.Second {
			t.Error("this took", took)
		}
		if !errors.Is(err, willow.ErrNoAnswer) {
			t.Error("not the error of the stopped server:", err)
		}
	})
}

func TestACallEndsWithItsContextAndGivesBackWhatItMayHave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cancelled := `{"undone": true}`
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.Hangs})
		client := servers.Client(t, "a")
		reason := errors.New("nobody needs it")
		ctx, cancel := context.WithCancelCause(context.Background())
		time.AfterFunc(time.Second, func() {
			servers.Set("a", fake.Responds(200, cancelled))
			cancel(reason)
		})
		_, err := client.Queue("q").Dequeue(ctx, willow.DequeueRequest{Wait: 60_000})
		if !errors.Is(err, context.Canceled) || !errors.Is(err, reason) {
			t.Error("the error must say why", err)
		}
		if err := client.Close(); err != nil {
			t.Error(err)
		}
		requests := servers.Requests("a")
		if len(requests) != 2 || requests[1].Path != "/v1/requests/cancel" || requests[0].Key == "" {
			t.Fatal(requests)
		}
		if want := `{"request_id":"` + requests[0].Key + `"}` + "\n"; requests[1].Body != want {
			t.Error(requests[1].Body, "is not", want)
		}
	})
}

// The context of work whose lease is lost has a refusal as its cause, but that is not the response to this call.
func TestACallIsCancelledAlsoIfTheCauseOfItsContextIsARefusal(t *testing.T) {
	for name, server := range map[string]fake.Handler{"during a try": fake.Hangs, "between two tries": fake.Responds(202, waiting)} {
		synctest.Test(t, func(t *testing.T) {
			servers := fake.NewServers(map[string]fake.Handler{"a": server})
			client := servers.Client(t, "a")
			ctx, cancel := context.WithCancelCause(t.Context())
			time.AfterFunc(50*time.Millisecond, func() {
				servers.Set("a", fake.Responds(200, `{"undone": true}`))
				cancel(&willow.Error{Code: willow.ErrSessionExpired, Status: 410})
			})
			_, err := client.Queue("q").Dequeue(ctx, willow.DequeueRequest{Wait: 60_000})
			_ = client.Close()
			if requests := servers.Requests("a"); err == nil || requests[len(requests)-1].Path != "/v1/requests/cancel" {
				t.Error(name, err, requests)
			}
		})
	}
}

func TestAddresses(t *testing.T) {
	for _, good := range []string{"http://a:1", "http://a:1, http://b:2,https://c", "https://a/willow/"} {
		if _, err := willow.New(good); err != nil {
			t.Error(err)
		}
	}
	for _, bad := range []string{"", ",", "http://a:1,ftp://b:2", "http://a:1,b", "a:1", "http://u:p@a:1"} {
		if _, err := willow.New(bad); err == nil {
			t.Error(bad)
		}
	}
}

const waiting = `{"status": "waiting"}`

func TestALongWaitIsOneCallSentAgainAndAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const wait = 24 * time.Hour
		servers := fake.NewServers(map[string]fake.Handler{})
		began := time.Now()
		part := func(request *http.Request) (*http.Response, error) {
			if time.Since(began) > wait-time.Minute {
				return fake.Responds(200, fake.Acquired)(request)
			}
			time.Sleep(transport.DefaultWaitPart)
			return fake.Responds(202, waiting)(request)
		}
		servers.Set("a", part)
		// The other server continues after some hours, and at its end, a proxy gives up too early.
		time.AfterFunc(5*time.Hour, func() { servers.Set("a", fake.IsGone); servers.Set("b", part) })
		time.AfterFunc(10*time.Hour, func() {
			servers.Set("b", func(request *http.Request) (*http.Response, error) {
				time.Sleep(transport.DefaultWaitPart / 2)
				if time.Since(began) > wait-time.Minute {
					return fake.Responds(200, fake.Acquired)(request)
				}
				return fake.Responds(504, "<html>")(request)
			})
			servers.Set("a", part)
		})
		client := servers.Client(t, "a,b")
		if err := fake.Acquire(client, willow.MillisOf(wait)); err != nil {
			t.Fatal(err, time.Since(began))
		}
		_ = client.Close()
		requests := append(servers.Requests("a"), servers.Requests("b")...)
		for _, request := range requests {
			if request != requests[0] || request.Prefer != "wait=25" {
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
		servers := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
			time.Sleep(transport.DefaultWaitPart)
			return fake.Responds(202, waiting)(request)
		}})
		time.AfterFunc(time.Hour+time.Second, func() { servers.Set("a", fake.IsGone) })
		time.AfterFunc(time.Hour+transport.DefaultWaitPart+10*time.Second, func() { servers.Set("a", fake.Responds(200, fake.Acquired)) })
		client := servers.Client(t, "a")
		if err := fake.Acquire(client, willow.MillisOf(24*time.Hour)); err != nil {
			t.Error(err)
		}
		servers.Set("a", fake.HangsUp)
		time.AfterFunc(time.Millisecond, func() { servers.Set("a", fake.IsGone) })
		time.AfterFunc(10*time.Second, func() { servers.Set("a", fake.Responds(200, fake.Acquired)) })
		if err := fake.Acquire(client, willow.MillisOf(24*time.Hour)); err != nil {
			t.Error("it stops when the call has just begun to wait:", err)
		}
		servers.Set("a", fake.IsGone)
		began := time.Now()
		if err := fake.Acquire(servers.Client(t, "a"), willow.MillisOf(24*time.Hour)); err == nil || time.Since(began) > 2*time.Second {
			t.Error("a wrong address must be noticed soon", err, time.Since(began))
		}
	})
}

func TestAWaitGoesOnHoweverLongItsServerIsAway(t *testing.T) {
	for name, last := range map[string]fake.Handler{
		"still waits": fake.Responds(202, waiting), "breaks": fake.HangsUp, "a proxy": fake.Responds(502, ""),
		"stops":         fake.Refuses(willow.ErrShuttingDown, 503, `, "retry_after_ms": 1000`),
		"asks for time": fake.Refuses(willow.ErrDiskFull, 503, `, "retry_after_ms": 3600000`),
	} {
		synctest.Test(t, func(t *testing.T) {
			servers, longest, previous := fake.NewServers(map[string]fake.Handler{}), time.Duration(0), time.Now()
			away := func(request *http.Request) (*http.Response, error) {
				longest, previous = max(longest, time.Since(previous)), time.Now()
				return fake.IsGone(request)
			}
			servers.Set("a", func(request *http.Request) (*http.Response, error) {
				servers.Set("a", away)
				return last(request)
			})
			time.AfterFunc(time.Hour, func() { servers.Set("a", fake.Responds(200, fake.Acquired)) })
			var said strings.Builder
			policy := willow.DefaultRetryPolicy
			policy.MaxDelay = time.Minute
			client := servers.Client(t, "a", willow.WithRetryPolicy(policy), willow.WithLogger(slog.New(slog.NewTextHandler(&said, nil))))
			if err := fake.Acquire(client, willow.MillisOf(3*time.Hour)); err != nil || longest > transport.MaxQueuedDelay {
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
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.HangsUp})
		client := servers.Client(t, "a", willow.WithRetryPolicy(willow.RetryPolicy{Attempts: 1}))
		if err := fake.Acquire(client, 60_000); err == nil {
			t.Error("it must say that the server has hung up")
		}
		_ = client.Close()
		if requests := servers.Requests("a"); len(requests) != 2 {
			t.Error("one call, and one that gives back what it may have been granted:", requests)
		}
	})
}

// A program or its machine can stand still while it is first in the wait queue. Then its lease ends before it can be renewed.
func TestASuspendedWaiterWaitsAgain(t *testing.T) {
	const wait = time.Minute
	for what, take := range map[string]func(*willow.Client) error{
		"/v1/locks": func(client *willow.Client) error {
			lock, err := client.Lock(context.Background(), willow.KV{"a": 1}, willow.Wait(wait))
			if err != nil {
				return err
			}
			return lock.Release(context.Background())
		},
		"/v1/limiter/counters/increment": func(client *willow.Client) error {
			hold, err := client.Hold(context.Background(), willow.KV{"a": 1}, willow.Wait(wait))
			if err != nil {
				return err
			}
			return hold.Release(context.Background())
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var waits []string
			servers := fake.NewServers(map[string]fake.Handler{})
			servers.Set("a", func(request *http.Request) (*http.Response, error) {
				switch {
				case request.URL.Path == "/v1/locks/"+fake.LockID+"/heartbeat":
					return fake.Refuses(willow.ErrSessionExpired, 410, "")(request)
				case request.URL.Path == "/v1/limiter/holds/heartbeat":
					return fake.Refuses(willow.ErrHoldNotFound, 404, "")(request)
				case request.URL.Path != what:
					return fake.Responds(200, "{}")(request)
				}
				requests := servers.Requests("a")
				_, after, _ := strings.Cut(requests[len(requests)-1].Body, `"wait_ms":`)
				waits = append(waits, after[:5])
				if len(waits) == 1 {
					time.Sleep(20 * time.Second)
				}
				return fake.Responds(200, fake.Acquired)(request)
			})
			if err := take(servers.Client(t, "a")); err != nil || len(waits) != 2 || waits[0] != "60000" || waits[1] != "40000" {
				t.Error(what, err, waits)
			}
		})
	}
}

func TestAServerMayRestartWhenItIsYourTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{})
		servers.Set("a", func(request *http.Request) (*http.Response, error) {
			time.Sleep(20 * time.Second)
			servers.Set("a", fake.IsGone)
			time.AfterFunc(20*time.Second, func() { servers.Set("a", fake.Responds(200, fake.Acquired)) })
			return fake.Responds(200, fake.Acquired)(request)
		})
		lock, err := servers.Client(t, "a").Lock(context.Background(), willow.KV{"a": 1}, willow.Wait(time.Minute))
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
		servers := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
			select {
			case <-time.After(time.Until(began.Add(wait))):
				return fake.Refuses(willow.ErrLockHeld, 409, "")(request)
			case <-request.Context().Done():
				return nil, request.Context().Err()
			}
		}})
		err := fake.Acquire(servers.Client(t, "a"), willow.MillisOf(wait))
		if took := time.Since(began); !errors.Is(err, willow.ErrLockHeld) || took != wait {
			t.Error(err, took)
		}
	})
}

func TestARefusalAfterALostAnswerGivesBackWhatTheFirstTryMayHave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{})
		servers.Set("a", func(request *http.Request) (*http.Response, error) {
			if len(servers.Requests("a")) == 1 {
				return fake.HangsUp(request)
			}
			return fake.Refuses(willow.ErrQuotaReached, 429, "")(request)
		})
		client := servers.Client(t, "a")
		if err := fake.Acquire(client, 0); !errors.Is(err, willow.ErrQuotaReached) {
			t.Error(err)
		}
		_ = client.Close()
		requests := servers.Requests("a")
		if !strings.Contains(requests[len(requests)-1].Body, requests[0].Key) {
			t.Error("the lock is kept until its lease ends:", requests)
		}
	})
}

func TestErrorsAboutAddressesHaveNoPassword(t *testing.T) {
	for _, address := range []string{"http://me:hidden@a:1", "http://me:hid%den@a:1", "http://a:1?token=hidden", "me:hidden@a"} {
		if _, err := willow.New(address); err == nil || strings.Contains(err.Error(), "hid") {
			t.Error(err)
		}
	}
}

func TestATimeoutOfZeroIsRefused(t *testing.T) {
	for _, option := range []willow.Option{willow.WithTimeout(0), willow.WithAttemptTimeout(-time.Second)} {
		if _, err := willow.New("http://a:1", option); err == nil {
			t.Error("every call would fail")
		}
	}
}
