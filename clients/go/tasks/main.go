package tasks

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"

	willow "github.com/willow-project/willow/clients/go"
)

// signalEcho is how soon a second signal counts as the same one. A terminal and a wrapper can both deliver one Ctrl-C.
const signalEcho = time.Second

// Main is the main function of a worker program. It reads [WorkerOptions] from the command line (see -help), and runs the tasks
// until SIGINT or SIGTERM. Then it lets running jobs finish, and returns. A second signal ends the grace period, and a third kills
// the process. After an error, it exits with status 1, or 2 for invalid arguments.
//
// A program with flags of its own calls [App.Run] instead.
func (a *App) Main() {
	command := parseFlags(os.Args)
	ctx, stop := a.watchSignals(&command.WorkerOptions)
	defer stop()
	var err error
	switch {
	case command.dryRun:
		err = a.printChanges(ctx)
	case command.apply:
		err = a.Apply(ctx)
	case command.untilEmpty:
		err = a.RunUntilEmpty(ctx, &command.WorkerOptions)
	default:
		err = a.Run(ctx, &command.WorkerOptions)
	}
	if err := errors.Join(err, a.Close()); err != nil {
		a.Logger().Error("willow: the worker has failed", "error", err)
		os.Exit(1)
	}
}

// watchSignals returns a context that ends at the first signal, and lets the second one end the grace period of the options.
func (a *App) watchSignals(options *WorkerOptions) (context.Context, func()) {
	ctx, cancel := context.WithCancel(context.Background())
	signals, graceEnd, grace := make(chan os.Signal, 1), make(chan struct{}), options.Grace
	options.graceEnd = graceEnd
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go func() {
		var first time.Time
		for range signals {
			if first.IsZero() {
				first = time.Now()
				a.Logger().Info("willow: shutting down when the running jobs have finished; signal again to release them", "grace", grace)
				cancel()
			} else if time.Since(first) > signalEcho {
				close(graceEnd)
				time.Sleep(signalEcho)
				signal.Stop(signals)
				return
			}
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		close(signals)
		cancel()
	}
}

// printChanges makes a dry run.
func (a *App) printChanges(ctx context.Context) error {
	reply, err := a.ApplyDeclaration(ctx, &ApplyOptions{DryRun: true})
	if err != nil {
		return err
	}
	for _, change := range reply.Changes {
		fmt.Printf("%s %s %s: %s -> %s\n", change.Action, change.Kind, change.Name, cmp.Or(change.Before, "none"), cmp.Or(change.After, "none"))
	}
	a.logOutcome(nil, reply.Problems, new(textSet))
	a.Logger().Info("willow: a dry run has changed nothing", "changes", len(reply.Changes))
	return failuresAmong(reply.Problems)
}

// A command is what the flags of a worker program say.
type command struct {
	WorkerOptions
	apply, dryRun, untilEmpty bool
}

func parseFlags(arguments []string) (options command) {
	appendTo := func(list *[]string) func(string) error {
		return func(name string) error { *list = append(*list, name); return nil }
	}
	flags := flag.NewFlagSet(filepath.Base(arguments[0]), flag.ExitOnError)
	flags.IntVar(&options.Concurrency, "concurrency", defaultConcurrency, "jobs that run at the same time, per queue")
	flags.IntVar(&options.Prefetch, "prefetch", 0, "jobs to fetch in advance, per queue")
	flags.DurationVar(&options.Grace, "grace", defaultGrace, "time for running jobs to finish at shutdown")
	flags.Func("queue", "run only the tasks of the queue with this `name` (repeatable)", appendTo(&options.Queues))
	flags.Func("task", "run only the task with this `name` (repeatable)", appendTo(&options.Tasks))
	flags.Func("keep-logs", "the `attempts` whose logs the server keeps: failed, all or none (default failed)", func(value string) error {
		options.KeepLogs = willow.KeepLogs(value)
		return options.KeepLogs.Validate()
	})
	flags.BoolVar(&options.NoApply, "no-apply", false, "do not create or change queues, limits and schedules")
	flags.BoolVar(&options.untilEmpty, "until-empty", false, "exit when no job is running or can start now")
	flags.BoolVar(&options.apply, "apply", false, "apply the declaration of queues, tasks, limits and schedules, and exit")
	flags.BoolVar(&options.dryRun, "dry-run", false, "with -apply: only print the changes")
	flags.StringVar(&options.Name, "name", "", "the worker's `name` in lists and attempts (default USER@HOST:PID)")
	flags.IntVar(&options.MaxJobs, "max-jobs", 0, "exit gracefully after this many jobs")
	flags.Func("max-memory", "exit gracefully above this `size` of memory, such as 512MiB", func(value string) (err error) {
		options.MaxMemory, err = parseSize(value)
		return err
	})
	_ = flags.Parse(arguments[1:])
	if mistake := options.mistake(flags.NArg()); mistake != "" {
		fmt.Fprintln(flags.Output(), mistake)
		flags.Usage()
		os.Exit(2)
	}
	// In the options, 0 stands for the default.
	options.Grace = cmp.Or(options.Grace, time.Millisecond)
	return options
}

func (c command) mistake(positionalArguments int) string {
	switch {
	case positionalArguments > 0 || c.Concurrency < 1:
		return "a worker takes only flags, and -concurrency must be at least 1"
	case c.dryRun && !c.apply:
		return "-dry-run needs -apply"
	case c.apply && (c.NoApply || c.untilEmpty):
		return "-apply runs no jobs; leave out -no-apply and -until-empty"
	}
	return ""
}

var sizeUnits = map[string]float64{"kb": 1e3, "mb": 1e6, "gb": 1e9, "kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30}

func parseSize(text string) (uint64, error) {
	number := strings.TrimRightFunc(text, unicode.IsLetter)
	count, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if bytes := count * sizeUnits[strings.ToLower(text[len(number):])]; err == nil && bytes >= 1 && bytes < 1<<62 {
		return uint64(bytes), nil
	}
	return 0, errors.New("expected a positive size with a unit, such as 512MiB or 2GB")
}
