package tasks

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

const (
	// How many queues of the space are searched for the jobs of a task, besides those of its app.
	maxSearchedQueues = 100
	// How long the outcome of that search is used. So unknown ids cause few requests.
	searchFreshFor = 10 * time.Second
)

type queueSearch struct {
	queues  []string
	expires time.Time
}

func isMissing(err error) bool {
	return errors.Is(err, willow.ErrItemNotFound) || errors.Is(err, willow.ErrQueueNotFound)
}

// otherQueues returns where else the task may have jobs. It is for calls that have missed in the task's own queue. As for
// workers, jobs follow a task only in an app with a name.
func (d *definition) otherQueues(ctx context.Context, client *willow.Client) ([]string, error) {
	if d.app.Name() == "" {
		return nil, nil
	}
	if last := d.lastSearch.Load(); last != nil && time.Now().Before(last.expires) {
		return last.queues, nil
	}
	isOwn, err := d.queuesToSearch(ctx, client)
	if err != nil {
		return nil, err
	}
	var found []string
	for _, queue := range slices.Sorted(maps.Keys(isOwn)) {
		search := willow.Search{Where: map[string]willow.Tests{taskKey: oneOf(d.names())}, Limit: 1}
		switch page, err := client.Queue(queue).Jobs().Query(ctx, &search); {
		// A producer can read results, although it cannot search.
		case err == nil && (len(page.Items) > 0 || page.NextPageToken != ""), isForbidden(err) && isOwn[queue]:
			found = append(found, queue)
		case err != nil && !isForbidden(err) && !isMissing(err):
			return nil, err
		}
	}
	d.lastSearch.Store(&queueSearch{found, time.Now().Add(searchFreshFor)})
	return found, nil
}

// queuesToSearch tells for each of these queues whether the app uses it.
func (d *definition) queuesToSearch(ctx context.Context, client *willow.Client) (map[string]bool, error) {
	isOwn := map[string]bool{d.app.config.Queue: true}
	d.app.mutex.Lock()
	for _, task := range d.app.tasks {
		isOwn[task.queue] = true
	}
	d.app.mutex.Unlock()
	list, err := client.Apps().List(ctx)
	var foreign []string
	for _, app := range orZero(list).Apps {
		var queues []string
		for _, task := range app.Tasks {
			if slices.Contains(d.names(), task.Task) {
				queues = append(queues, task.Queue)
			}
		}
		if app.Name != d.app.Name() && !slices.Contains(queues, d.queue) {
			foreign = append(foreign, queues...)
			continue
		}
		for _, queue := range queues {
			isOwn[queue] = true
		}
	}
	// If another app has such a task, the jobs in an unknown queue may be its own.
	if err == nil && foreign == nil {
		var page *willow.Page[willow.QueueInfo]
		page, err = client.Queues().Query(ctx, &willow.Search{Limit: maxSearchedQueues})
		for _, queue := range orZero(page).Items {
			if !isOwn[queue.Name] {
				isOwn[queue.Name] = false
			}
		}
	}
	if err != nil && !isForbidden(err) && !errors.Is(err, willow.ErrRouteNotFound) {
		return nil, err
	}
	for _, queue := range append(foreign, d.queue) {
		delete(isOwn, queue)
	}
	return isOwn, nil
}
