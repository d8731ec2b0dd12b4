package conformance_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testhook"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// scenario is a file in clients/conformance/scenarios. The README there describes it.
type scenario struct {
	About          string        `json:"about"`
	Nodes          int           `json:"nodes"`
	Config         string        `json:"config"`
	AttemptTimeout willow.Millis `json:"attempt_timeout_ms"`
	WaitPart       int           `json:"wait_part_s"`
	Steps          []step        `json:"steps"`
}

type step struct {
	Do           string          `json:"do"`
	As           string          `json:"as"`
	InBackground bool            `json:"in_background"`
	See          json.RawMessage `json:"see"`

	KeyValues   willow.KV       `json:"key_values"`
	Owner       string          `json:"owner"`
	Wait        willow.Millis   `json:"wait_ms"`
	Lease       willow.Millis   `json:"lease_ms"`
	Waiting     uint64          `json:"waiting"`
	Name        string          `json:"name"`
	Limit       willow.Limit    `json:"limit"`
	Per         willow.Millis   `json:"per_ms"`
	Sets        []willow.KV     `json:"sets"`
	Amount      *uint64         `json:"amount"`
	Calls       int             `json:"calls"`
	Queue       string          `json:"queue"`
	RetryAtOnce bool            `json:"retry_at_once"`
	Items       json.RawMessage `json:"items"`
	Query       string          `json:"query"`
	Fail        []string        `json:"fail"`
	Time        willow.Millis   `json:"ms"`
	Bytes       int             `json:"bytes"`
	Concurrency int             `json:"concurrency"`
	Prefetch    int             `json:"prefetch"`
}

// seen is what a step has led to, as JSON.
type seen map[string]any

// driver runs the steps of one scenario.
type driver struct {
	t       *testing.T
	client  *willow.Client
	cluster *willowtest.Cluster
	proxies []*proxy
	locks   map[string]*willow.Lock
	holds   map[string]*willow.Hold
	running map[string]*running
}

// running is a step in the background.
type running struct {
	giveUp context.CancelFunc
	end    chan seen
}

func TestConformance(t *testing.T) {
	files, err := filepath.Glob("../../../conformance/scenarios/*.json")
	if err != nil || len(files) == 0 {
		t.Skip("this copy of the module is not in the repository of Willow")
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".json"), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var scenario scenario
			decoder := json.NewDecoder(bytes.NewReader(text))
			decoder.DisallowUnknownFields()
			if err := decoder.Decode(&scenario); err != nil {
				t.Fatal(err)
			}
			newDriver(t, strings.TrimSuffix(filepath.Base(file), ".json"), scenario).run(scenario.Steps)
		})
	}
}

// newDriver gives a scenario a space of its own. Those with several servers also have servers of their own, because
// they kill them.
func newDriver(t *testing.T, space string, scenario scenario) *driver {
	driver := &driver{
		t: t, locks: map[string]*willow.Lock{}, holds: map[string]*willow.Hold{}, running: map[string]*running{},
	}
	servers := []string{os.Getenv("WILLOW_SERVER")}
	if scenario.Nodes > 1 {
		driver.cluster = willowtest.StartCluster(t, scenario.Nodes)
		servers = strings.Split(driver.cluster.URLs(), ",")
	} else if scenario.Config != "" {
		servers[0] = willowtest.Start(t, "--config", "../../../conformance/"+scenario.Config).URL
	} else if servers[0] == "" {
		t.Skip(willowtest.ErrNoProgram)
	}
	var proxied []string
	for _, server := range servers {
		proxy := startProxy(t, server)
		driver.proxies = append(driver.proxies, proxy)
		proxied = append(proxied, proxy.url)
	}
	// Even on a busy machine, a cluster has a new leader after this time.
	retry := willow.DefaultRetryPolicy
	retry.Patience = 100 * time.Second
	options := []willow.Option{willow.WithTimeout(2 * time.Minute), willow.WithRetryPolicy(retry)}
	if scenario.AttemptTimeout > 0 {
		options = append(options, willow.WithAttemptTimeout(scenario.AttemptTimeout.Duration()))
	}
	client, err := willow.New(strings.Join(proxied, ","), options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	if scenario.WaitPart > 0 {
		testhook.Transport(client).WaitPart = time.Duration(scenario.WaitPart) * time.Second
	}
	if _, err := client.Spaces().Create(t.Context(), willow.CreateSpaceRequest{Name: space}); err != nil {
		t.Fatal(err)
	}
	driver.client = client.Space(space)
	return driver
}

func (d *driver) run(steps []step) {
	for i, step := range steps {
		ctx, cancel := context.WithCancel(d.t.Context())
		d.t.Cleanup(cancel)
		if step.InBackground {
			running := &running{cancel, make(chan seen, 1)}
			d.running[step.As] = running
			go func() { running.end <- d.do(ctx, step) }()
			continue
		}
		got := d.do(ctx, step)
		if step.See == nil {
			step.See = []byte("{}")
		}
		if err := contains(got, step.See); err != nil {
			d.t.Fatalf("step %d, %s %s: %v; all that was seen: %v", i+1, step.Do, step.As, err, got)
		}
	}
}

// do does one step, and returns what it has led to.
func (d *driver) do(ctx context.Context, step step) seen {
	switch step.Do {
	case "await":
		return <-d.running[step.As].end
	case "give_up":
		d.running[step.As].giveUp()
		return nil
	case "pause":
		time.Sleep(step.Time.Duration())
		return nil
	case "kill_leader":
		d.cluster.Leader(d.t).Kill()
		return nil
	case "lose_reply":
		for _, proxy := range d.proxies {
			proxy.losesReply.Store(true)
		}
		return nil
	case "delay_replies":
		d.proxies[0].delay.Store(int64(step.Time.Duration()))
		return nil
	case "traffic":
		return seen{"batched": d.proxies[0].sawBatch.Swap(false), "too_large": d.proxies[0].sawTooLarge.Swap(false)}
	case "fill_disk":
		answer, err := os.ReadFile("../../../conformance/disk-full.http")
		if err != nil {
			d.t.Error(err)
		}
		d.proxies[0].always.Store(&answer)
		return nil
	case "lock", "unlock", "take_away", "wait_until_lost", "wait_for_line":
		return d.doWithLock(ctx, step)
	case "create_rule", "hold", "release":
		return d.doWithLimit(ctx, step)
	case "check":
		return d.check(ctx, step)
	case "check_each":
		return d.checkEach(ctx, step)
	default:
		return d.doWithQueue(ctx, step)
	}
}

func (d *driver) doWithLock(ctx context.Context, step step) seen {
	if step.Do == "lock" {
		options := []willow.LockOption{willow.Wait(step.Wait.Duration()), willow.Owner(step.Owner)}
		if step.Lease > 0 {
			options = append(options, willow.Lease(step.Lease.Duration()))
		}
		lock, err := d.client.Lock(ctx, step.KeyValues, options...)
		if err != nil {
			return failed(err)
		}
		d.locks[step.As] = lock
		return seen{"held": true}
	}
	lock := d.locks[step.As]
	id := lock.Grants()[0].Lock
	switch step.Do {
	case "unlock":
		return failed(lock.Release(ctx))
	case "take_away":
		_, err := d.client.Locks().ForceRelease(ctx, id, "conformance", "")
		return failed(err)
	case "wait_until_lost":
		<-lock.Lost()
		return nil
	default:
		return d.until(ctx, func() (bool, error) {
			info, err := d.client.Locks().Get(ctx, id)
			return err == nil && uint64(info.Waiting) == step.Waiting, err
		})
	}
}

func (d *driver) doWithLimit(ctx context.Context, step step) seen {
	switch step.Do {
	case "create_rule":
		rule := willow.CreateRuleRequest{Name: step.Name, KeyValues: step.KeyValues, Limit: step.Limit, Per: step.Per}
		_, err := d.client.Rules().Create(ctx, rule)
		return failed(err)
	case "release":
		return failed(d.holds[step.As].Release(ctx))
	}
	hold, err := d.client.Hold(ctx, step.KeyValues, willow.Wait(step.Wait.Duration()))
	if err != nil {
		return failed(err)
	}
	d.holds[step.As] = hold
	return seen{"held": true}
}

func (d *driver) check(ctx context.Context, step step) seen {
	var reply *willow.CheckReply
	var err error
	if step.Amount == nil {
		reply, err = d.client.Check(ctx, step.Sets[0], step.Sets[1:]...)
	} else {
		var request willow.CheckRequest
		for _, set := range step.Sets {
			request.Entries = append(request.Entries, willow.CheckEntry{KeyValues: set, Amount: step.Amount})
		}
		reply, err = d.client.Rules().Check(ctx, request)
	}
	if err != nil {
		return failed(err)
	}
	return seen{"allowed": reply.Allowed, "limit": reply.Limit, "remaining": reply.Remaining, "limits": reply.Limits}
}

func (d *driver) checkEach(ctx context.Context, step step) seen {
	var allowed atomic.Int64
	var calls sync.WaitGroup
	for range step.Calls {
		calls.Go(func() {
			if reply, err := d.client.Check(ctx, step.KeyValues); err != nil {
				d.t.Error(err)
			} else if reply.Allowed {
				allowed.Add(1)
			}
		})
	}
	calls.Wait()
	return seen{"allowed": allowed.Load()}
}

func (d *driver) doWithQueue(ctx context.Context, step step) seen {
	queue := d.client.Queue(step.Queue)
	switch step.Do {
	case "create_queue":
		var request willow.CreateQueueRequest
		if step.RetryAtOnce {
			request.Defaults = &willow.ItemDefaults{Backoff: &willow.Backoff{Initial: new(willow.Millis(0))}}
		}
		_, err := queue.Create(ctx, request)
		return failed(err)
	case "enqueue":
		return enqueue(ctx, queue, decode[[]willow.NewItem](d.t, step.Items))
	case "enqueue_many":
		items := make([]willow.NewItem, decode[int](d.t, step.Items))
		for i := range items {
			items[i].KeyValues = willow.KV{"n": i + 1}
		}
		return enqueue(ctx, queue, items)
	case "wait_for_workers":
		return d.until(ctx, func() (bool, error) {
			info, err := queue.Get(ctx)
			return err == nil && info.ConsumersWaiting == step.Waiting, err
		})
	case "find":
		found := map[willow.ID]bool{}
		var items []willow.ItemInfo
		for item, err := range queue.Items(ctx, willow.Query(step.Query)) {
			if err != nil {
				return failed(err)
			}
			found[item.ID] = true
			items = append(items, item)
		}
		if len(found) != len(items) {
			return seen{"error": "an item was found twice"}
		}
		return seen{"found": len(found), "items": items}
	case "enqueue_each":
		return enqueueEach(ctx, queue, decode[int](d.t, step.Items), step.Bytes)
	case "work_many":
		return d.workMany(ctx, step)
	case "work":
		return d.work(ctx, step)
	}
	return seen{"error": "this driver does not know the step"}
}

func enqueue(ctx context.Context, queue *willow.Queue, items []willow.NewItem) seen {
	reply, err := queue.EnqueueBatch(ctx, willow.EnqueueBatchRequest{Items: items})
	if err != nil {
		return failed(err)
	}
	var status []willow.EnqueueStatus
	for _, result := range reply.Results {
		status = append(status, result.Status)
	}
	return seen{"status": status}
}

// enqueueEach adds items concurrently, each with a call of its own.
func enqueueEach(ctx context.Context, queue *willow.Queue, count, size int) seen {
	replies, errs := make([]*willow.EnqueueReply, count), make([]error, count)
	var calls sync.WaitGroup
	for i := range count {
		request := willow.EnqueueRequest{KeyValues: willow.KV{"id": rand.Text()}, Data: strings.Repeat("x", size)}
		calls.Go(func() { replies[i], errs[i] = queue.Enqueue(ctx, request) })
	}
	calls.Wait()
	if err := errors.Join(errs...); err != nil {
		return failed(err)
	}
	created := map[willow.ID]bool{}
	for _, reply := range replies {
		if reply.Status == "created" {
			created[reply.Item] = true
		}
	}
	return seen{"created": len(created)}
}

// workMany runs a worker with several slots and prefetch until it has started a number of items.
func (d *driver) workMany(ctx context.Context, step step) seen {
	working, stop := context.WithCancel(ctx)
	defer stop()
	count := decode[int64](d.t, step.Items)
	var started, redelivered atomic.Int64
	err := d.client.Worker(step.Queue, func(_ context.Context, item *willow.Item) error {
		if item.Attempt > 1 {
			redelivered.Add(1)
		}
		if started.Add(1) == count {
			stop()
		}
		if step.Bytes > 0 {
			item.Output = strings.Repeat("x", step.Bytes)
		}
		return nil
	}, willow.Concurrency(step.Concurrency), willow.Prefetch(step.Prefetch)).Run(working)
	if err != nil {
		return failed(err)
	}
	return seen{"redelivered": redelivered.Load()}
}

// work runs a worker until it has worked on some items.
func (d *driver) work(ctx context.Context, step step) seen {
	working, stop := context.WithCancel(ctx)
	defer stop()
	left := decode[int](d.t, step.Items)
	fails := map[string]bool{}
	for _, data := range step.Fail {
		fails[fmt.Sprintf("%q", data)] = true
	}
	worked := []seen{}
	options := []willow.WorkerOption{willow.OrderOldest}
	if step.Query != "" {
		options = append(options, willow.Query(step.Query))
	}
	err := d.client.Worker(step.Queue, func(_ context.Context, item *willow.Item) error {
		worked = append(worked, seen{"data": item.Data, "attempt": item.Attempt, "traceparent": item.Traceparent})
		if left--; left == 0 {
			stop()
		}
		if item.Attempt == 1 && fails[string(item.Data)] {
			return errors.New("it has to fail")
		}
		return nil
	}, options...).Run(working)
	if err != nil {
		return failed(err)
	}
	return seen{"worked": worked}
}

// until polls a condition until it is true.
func (d *driver) until(ctx context.Context, check func() (bool, error)) seen {
	for {
		isTrue, err := check()
		if isTrue || err != nil {
			return failed(err)
		}
		select {
		case <-ctx.Done():
			return failed(ctx.Err())
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// failed describes an error, if there is one.
func failed(err error) seen {
	if err == nil {
		return nil
	}
	result := seen{"error": err.Error()}
	var refusal *willow.Error
	if errors.As(err, &refusal) {
		result["error"] = refusal.Code
	}
	var held *willow.LockHeldError
	if errors.As(err, &held) {
		var owners []string
		for _, holder := range held.Holders {
			owners = append(owners, holder.Owner)
		}
		result["holders"] = owners
	}
	var reached *willow.LimitReachedError
	if errors.As(err, &reached) {
		var rules []string
		for _, limit := range reached.DeniedBy {
			rules = append(rules, limit.RuleName)
		}
		result["denied_by"] = rules
	}
	return result
}

func decode[T any](t *testing.T, text json.RawMessage) (value T) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&value); err != nil {
		t.Errorf("%s: %v", text, err)
	}
	return value
}
