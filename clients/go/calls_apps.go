package willow

import "context"

// Apps are the calls for declarations: the queues, tasks, limits and schedules that an application needs.
type Apps struct{ client *Client }

// Apps returns the calls for declarations.
func (c *Client) Apps() Apps { return Apps{c} }

// Apply puts a declaration in force, atomically. With DryRun, it only returns the changes.
func (a Apps) Apply(ctx context.Context, request ApplyRequest) (*ApplyReply, error) {
	return change[ApplyReply](ctx, a.client, newCall("POST /v1/apps/apply").json(request), request.RequestID)
}

// List returns all apps with their versions and tasks, and the problems of their declarations.
func (a Apps) List(ctx context.Context) (*AppList, error) {
	return read[AppList](ctx, a.client, newCall("GET /v1/apps"))
}

// Declaration returns the newest declaration of an app that is in force.
func (a Apps) Declaration(ctx context.Context, app string) (*Declaration, error) {
	return read[Declaration](ctx, a.client, newCall("GET /v1/apps/{app}/declaration", app))
}

// Delete deletes an app without workers, with its rules and schedules. Its queues stay.
func (a Apps) Delete(ctx context.Context, app string) (*ApplyReply, error) {
	return change[ApplyReply](ctx, a.client, newCall("DELETE /v1/apps/{app}", app), "")
}

// Reset drops an operator's changes of what an app has declared.
func (a Apps) Reset(ctx context.Context, app string, request ResetRequest) (*ApplyReply, error) {
	return change[ApplyReply](ctx, a.client, newCall("POST /v1/apps/{app}/reset", app).json(request), request.RequestID)
}

// Workers are the calls for registered workers. Package tasks makes them for its workers.
type Workers struct{ client *Client }

// Workers returns the calls for registered workers.
func (c *Client) Workers() Workers { return Workers{c} }

// Register registers a worker, or renews its lease. The id is a random UUID for the life of the worker.
func (w Workers) Register(ctx context.Context, id ID, request RegisterWorkerRequest) (*WorkerRegistration, error) {
	return sendIdempotent[WorkerRegistration](ctx, w.client, newCall("PUT /v1/workers/{worker}", string(id)).json(request))
}

// Unregister ends the lease of a worker.
func (w Workers) Unregister(ctx context.Context, id ID) error {
	_, err := w.client.send(ctx, newCall("DELETE /v1/workers/{worker}", string(id)))
	return err
}

// List returns the live workers, and the jobs that none of them can run.
func (w Workers) List(ctx context.Context) (*WorkerList, error) {
	return read[WorkerList](ctx, w.client, newCall("GET /v1/workers"))
}
