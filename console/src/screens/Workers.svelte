<!-- Which workers are alive, which jobs none of them can run, and what their apps declare. -->
<script lang="ts">
  import { read, type AppList, type WorkerList } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { backingOff } from '../lib/records'
  import { route } from '../lib/route.svelte'
  import { count, many, visible } from '../lib/text'
  import Trouble from '../parts/Trouble.svelte'
  import AppCard from '../workers/AppCard.svelte'
  import Problems from '../workers/Problems.svelte'
  import Unserved from '../workers/Unserved.svelte'
  import { capacityOf } from '../workers/workers'
  import WorkerTable from '../workers/WorkerTable.svelte'

  /** Workers, and pending changes, that are shown. */
  const [ROWS, PENDING] = [100, 10]
  const list = live(() => (signal) => read<WorkerList>('/workers', undefined, signal), backingOff(3000))
  const declared = live(() => (signal) => read<AppList>('/apps', undefined, signal), backingOff(3000))
  const again = () => [list, declared].forEach(({ again }) => again())

  const wanted = $derived(route.param('q').toLowerCase())
  const matches = (tasks: { queue: string; task: string }[], ...names: string[]) =>
    [...names, ...tasks.flatMap(({ queue, task }) => [queue, task])].some((name) => name.toLowerCase().includes(wanted))
  const workers = $derived(
    (list.value?.workers ?? [])
      .filter(({ tasks, name, app, version }) => matches(tasks, name, app, version))
      .sort((one, other) => one.app.localeCompare(other.app) || one.name.localeCompare(other.name, 'en', { numeric: true })),
  )
  const apps = $derived((declared.value?.apps ?? []).filter(({ tasks, name, versions }) => matches(tasks, name, ...versions.map(({ version }) => version))))
  const pending = $derived(declared.value?.pending ?? [])
  const { slots, busy } = $derived(capacityOf(workers))
</script>

<div class="stack">
  <div class="spread">
    <h1>Workers</h1>
    <input type="search" aria-label="Filter by worker, app, version, queue or task" placeholder="Worker, app, version or task" size="28" value={route.param('q')}
      oninput={(event) => location.replace(route.with({ q: event.currentTarget.value }))} />
  </div>
  <Trouble of={list} />
  {#if declared.error && !list.error}<Trouble of={declared} />{/if}
  <Unserved of={list.value?.unserved ?? []} />
  <Problems of={declared.value?.problems ?? []} />
  {#if pending.length}
    <section class="card">
      <h2>{many(pending.length, 'change is', 'changes are')} not applied yet</h2>
      {#each pending.slice(0, PENDING) as { action, kind, name, after }, index (index)}<p class="change">{action} {kind} <b>{visible(name)}</b>{after ? `: ${visible(after)}` : ''}</p>{/each}
      {#if pending.length > PENDING}<p class="quiet">And {count(pending.length - PENDING)} more.</p>{/if}
    </section>
  {/if}
  {#if list.value}
    <section class="card">
      {#if workers.length}
        <h2>{many(workers.length, 'worker')}, with {count(busy)} of {many(slots, 'slot')} busy</h2>
        <WorkerTable workers={workers.slice(0, ROWS)} />
        {#if workers.length > ROWS}<p class="quiet">These are the first {ROWS}. Use the filter to find others.</p>{/if}
      {:else if list.value.workers.length}
        <p class="lead">No worker matches.</p>
      {:else}
        <h2>No worker is registered</h2>
        <p class="lead">The workers of tasks in Python, TypeScript and Go register when they start. Other workers appear only on the timelines of <a href={route.to(['queues'])}>their queues</a>.</p>
      {/if}
    </section>
  {/if}
  {#each apps as app (app.name)}<AppCard {app} after={again} />{/each}
</div>

<style>
  .change { overflow-wrap: anywhere; }
</style>
