// Measures one cell of `cargo xtask bench clients`, and prints it as a line of JSON.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// slots is the concurrency of workers, and of the job enqueue-32.
	slots = 32
	// warmUp is the number of jobs before the measurement.
	warmUp = 200
)

// Email is the input of every job. All systems encode and decode it as JSON.
type Email struct {
	Number int    `json:"number"`
	To     string `json:"to"`
}

func email(number int) Email { return Email{number, "ada@example.com"} }

// A queue is a new queue in one of the systems.
type queue interface {
	enqueue(ctx context.Context, input Email) error
	// fill adds the jobs from 0 to count-1 in the fastest way. It is not measured.
	fill(ctx context.Context, count int) error
	// start starts a worker, and returns how to stop it gracefully.
	start(ctx context.Context, work func(Email)) (stop func() error, err error)
	// unfinished asks the server how many jobs are not completed.
	unfinished(ctx context.Context) (int, error)
}

var systems = map[string]func(ctx context.Context, url, name string) (queue, error){
	"willow": openWillow, "asynq": openAsynq, "river": openRiver,
}

type result struct {
	PerSecond float64 `json:"per_second"`
	CPU       float64 `json:"cpu_ms_per_call"`
}

func main() {
	system := flag.String("system", "", "willow, asynq or river")
	job := flag.String("job", "", "enqueue, enqueue-32 or worker")
	url := flag.String("url", "", "the server of the system")
	count := flag.Int("count", 1000, "the number of jobs")
	flag.Parse()
	slog.SetLogLoggerLevel(slog.LevelWarn)
	measured, err := measure(*system, *job, *url, *count)
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(measured)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func measure(system, job, url string, count int) (result, error) {
	if systems[system] == nil || url == "" || count < 1 {
		return result{}, errors.New("give a known --system, its --url, and a positive --count; see --help")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	queue, err := systems[system](ctx, url, "bench-"+strings.ToLower(rand.Text()[:10]))
	if err != nil {
		return result{}, err
	}
	switch job {
	case "enqueue":
		return measureEnqueue(ctx, queue, count, 1)
	case "enqueue-32":
		return measureEnqueue(ctx, queue, count, slots)
	case "worker":
		return measureWorker(ctx, queue, count)
	}
	return result{}, fmt.Errorf("there is no job %q; see --help", job)
}

func measureEnqueue(ctx context.Context, queue queue, count, callers int) (result, error) {
	if err := enqueueAll(ctx, queue, warmUp, callers); err != nil {
		return result{}, err
	}
	began := now()
	err := enqueueAll(ctx, queue, count, callers)
	return between(began, now(), count), errors.Join(err, expectUnfinished(ctx, queue, warmUp+count))
}

func enqueueAll(ctx context.Context, queue queue, count, callers int) error {
	var group errgroup.Group
	var taken atomic.Int64
	for range callers {
		group.Go(func() error {
			for next := int(taken.Add(1)); next <= count; next = int(taken.Add(1)) {
				if err := queue.enqueue(ctx, email(next-1)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// measureWorker measures from the last job of the warm-up to the last job of all, so neither start nor shutdown counts.
func measureWorker(ctx context.Context, queue queue, count int) (result, error) {
	total := warmUp + count
	if err := queue.fill(ctx, total); err != nil {
		return result{}, err
	}
	var done atomic.Int64
	seen, began, ended := make([]atomic.Bool, total), make(chan instant, 1), make(chan instant, 1)
	stop, err := queue.start(ctx, func(input Email) {
		if seen[input.Number].Swap(true) {
			return
		}
		switch int(done.Add(1)) {
		case warmUp:
			began <- now()
		case total:
			ended <- now()
		}
	})
	if err != nil {
		return result{}, err
	}
	select {
	case end := <-ended:
		return between(<-began, end, count), errors.Join(stop(), expectUnfinished(ctx, queue, 0))
	case <-ctx.Done():
		return result{}, errors.Join(fmt.Errorf("only %d of %d jobs have run", done.Load(), total), stop())
	}
}

func expectUnfinished(ctx context.Context, queue queue, expected int) error {
	found, err := queue.unfinished(ctx)
	if err == nil && found != expected {
		return fmt.Errorf("the queue has %d unfinished jobs instead of %d", found, expected)
	}
	return err
}

// An instant has the wall clock, and the CPU time of this process.
type instant struct {
	wall time.Time
	cpu  time.Duration
}

func now() instant {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return instant{time.Now(), time.Duration(usage.Utime.Nano() + usage.Stime.Nano())}
}

func between(from, to instant, count int) result {
	return result{float64(count) / to.wall.Sub(from.wall).Seconds(), (to.cpu - from.cpu).Seconds() * 1000 / float64(count)}
}
