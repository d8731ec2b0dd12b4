package controller

import (
	"errors"
	"sync"
	"time"

	"github.com/go-logr/logr"
	"github.com/prometheus/client_golang/prometheus"
	"sigs.k8s.io/controller-runtime/pkg/metrics"
)

// vectors are the Prometheus metrics that all queues of controller-runtime share. So dashboards for them also show this queue.
type vectors struct {
	depth, unfinished, longest *prometheus.GaugeVec
	adds, retries              *prometheus.CounterVec
	latency, work              *prometheus.HistogramVec
	// err is why a metric is missing.
	err error
}

// meter has the metrics of one queue.
type meter struct {
	// depth is how many keys wait, in all replicas. Only one replica reports it, so that the sum is right.
	depth prometheus.Gauge
	// unfinished sums up the time of the running work, and longest is that of the oldest.
	unfinished, longest prometheus.Gauge
	// adds counts the keys that began to wait, and retries those that had to wait for their time.
	adds, retries prometheus.Counter
	// latency is the time from when a key is due until its work begins, and work is that until the work ends.
	latency, work prometheus.Observer
}

// findVectors finds the metrics of controller-runtime. It registers them itself, and does not expose them. But a package that registers the
// same metric again gets the first one, if all texts are equal.
var findVectors = sync.OnceValue(func() *vectors {
	v := &vectors{}
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		opts := prometheus.GaugeOpts{Subsystem: metrics.WorkQueueSubsystem, Name: name, Help: help}
		return find(v, prometheus.NewGaugeVec(opts, append([]string{"name", "controller"}, labels...)))
	}
	counter := func(name, help string) *prometheus.CounterVec {
		opts := prometheus.CounterOpts{Subsystem: metrics.WorkQueueSubsystem, Name: name, Help: help}
		return find(v, prometheus.NewCounterVec(opts, []string{"name", "controller"}))
	}
	histogram := func(name, help string) *prometheus.HistogramVec {
		opts := prometheus.HistogramOpts{Subsystem: metrics.WorkQueueSubsystem, Name: name, Help: help}
		return find(v, prometheus.NewHistogramVec(opts, []string{"name", "controller"}))
	}
	v.depth = gauge(metrics.DepthKey, "Current depth of workqueue by workqueue and priority", "priority")
	v.adds = counter(metrics.AddsKey, "Total number of adds handled by workqueue")
	v.latency = histogram(metrics.QueueLatencyKey, "How long in seconds an item stays in workqueue before being requested")
	v.work = histogram(metrics.WorkDurationKey, "How long in seconds processing an item from workqueue takes.")
	v.unfinished = gauge(metrics.UnfinishedWorkKey, "How many seconds of work has been done that "+
		"is in progress and hasn't been observed by work_duration. Large values indicate stuck threads. "+
		"One can deduce the number of stuck threads by observing the rate at which this increases.")
	v.longest = gauge(metrics.LongestRunningProcessorKey,
		"How many seconds has the longest running processor for workqueue been running.")
	v.retries = counter(metrics.RetriesKey, "Total number of items added to the workqueue with a non-zero delay "+
		"(rate-limited requeues, explicit RequeueAfter or AddAfter calls)")
	return v
})

// find returns the registered metric that is equal to own. If there is another one with the same name, own is used, but it is not exported.
func find[V prometheus.Collector](vectors *vectors, own V) V {
	err := metrics.Registry.Register(own)
	var registered prometheus.AlreadyRegisteredError
	if !errors.As(err, &registered) {
		vectors.err = errors.Join(vectors.err, err)
		return own
	}
	return registered.ExistingCollector.(V)
}

func newMeter(controller string, log logr.Logger) meter {
	v := findVectors()
	if v.err != nil {
		log.Info("some metrics of the queue are missing, because controller-runtime has changed them", "error", v.err.Error())
	}
	return meter{
		depth: v.depth.WithLabelValues(controller, controller, ""), adds: v.adds.WithLabelValues(controller, controller),
		retries: v.retries.WithLabelValues(controller, controller), latency: v.latency.WithLabelValues(controller, controller),
		work: v.work.WithLabelValues(controller, controller), unfinished: v.unfinished.WithLabelValues(controller, controller),
		longest: v.longest.WithLabelValues(controller, controller),
	}
}

// measure reports the running work and the length of the queue.
func (q *queue[T]) measure() {
	q.mu.Lock()
	defer q.mu.Unlock()
	total, longest := time.Duration(0), time.Duration(0)
	for _, held := range q.held {
		if held.begun {
			runs := time.Since(held.beganAt)
			total, longest = total+runs, max(longest, runs)
		}
	}
	q.meter.unfinished.Set(total.Seconds())
	q.meter.longest.Set(longest.Seconds())
	depth := 0
	if q.isFirst {
		depth = q.waiting
	}
	q.meter.depth.Set(float64(depth))
}
