<!-- The start page: what fails, what is in the way of the work that waits, and then what goes on. -->
<script lang="ts">
  import { untrack } from 'svelte'
  import { createQueue } from '../actions/settings'
  import { breakersText, liveBreakers } from '../adaptive/adaptive'
  import Breakers from '../adaptive/Breakers.svelte'
  import Causes from '../causes/Causes.svelte'
  import Circles from '../chain/Circles.svelte'
  import { groupsIn, readFailures, totalIn } from '../failures/failures'
  import Summary from '../failures/Summary.svelte'
  import { read, type AppList, type Overview, type Page, type Queue, type WorkerList } from '../lib/api'
  import { clock } from '../lib/clock.svelte'
  import { restOf } from '../lib/flows'
  import { live } from '../lib/live.svelte'
  import { QUEUE } from '../lib/pairs'
  import { backingOff } from '../lib/records'
  import { route } from '../lib/route.svelte'
  import { count, duration, many } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Activity from '../parts/Activity.svelte'
  import Buckets from '../parts/Buckets.svelte'
  import Changes from '../parts/Changes.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import QueueTable from '../parts/QueueTable.svelte'
  import Trouble from '../parts/Trouble.svelte'
  import Welcome from '../parts/Welcome.svelte'
  import Reason from '../queue/Reason.svelte'
  import Problems from '../workers/Problems.svelte'
  import Unserved from '../workers/Unserved.svelte'
  import { liveIfAvailable } from '../workers/workers'

  /** Queues that are shown: those in which most waits. */
  const QUEUES = 8
  /** Rows of the two lists that stand side by side. */
  const LISTED = 4
  const [HOUR, DAY] = [3_600_000, 86_400_000]
  /** Failed attempts lead the page if, in the last minutes, they are at least so many, and this share of all. */
  const FAILING = { minutes: 5, attempts: 5, share: 0.25 }

  const overview = live(() => (signal) => read<Overview>('/overview', undefined, signal))
  const queues = live(() => {
    const order_by = [{ key: '_willow_waiting', direction: 'desc' }, { key: QUEUE }]
    return (signal) => read<Page<Queue>>('/queues/query', { order_by, limit: QUEUES }, signal)
  })
  const registered = liveIfAvailable<WorkerList>('/workers', 3000)
  const breakers = liveBreakers()
  const apps = liveIfAvailable<AppList>('/apps', 10_000)
  const { workers = [], unserved = [] } = $derived(registered.value ?? ({} as Partial<WorkerList>))
  /** An operator's change is deliberate, and needs no warning. */
  const problems = $derived((apps.value?.problems ?? []).filter(({ kind }) => kind !== 'overridden' && kind !== 'undeclared'))
  const { queues: all, locks, causes = [], missing_queues, is_restricted } = $derived(overview.value ?? ({} as Partial<Overview>))
  const explained = $derived(causes.reduce((sum, { waiting }) => sum + waiting, 0))
  const waiting = $derived.by(() => {
    const forLimits = causes.filter(({ kind }) => kind === 'limit').map(restOf).filter(({ kind }) => kind === 'callers')
    return Math.max(explained, forLimits.reduce((sum, { total }) => sum + total, (all?.waiting ?? 0) + (locks?.waiting ?? 0)))
  })
  const waitingText = $derived.by(() => {
    if (!waiting) return 'Nothing waits.'
    return `${count(waiting)} ${waiting === 1 ? 'waits' : 'wait'}.${causes.length ? ` This is what blocks ${waiting === 1 ? 'it' : 'them'}.` : ''}`
  })

  const inLast = (minutes: number, kind: 'done' | 'failed' | 'dead') => (overview.value?.minutes ?? []).slice(-minutes).reduce((sum, minute) => sum + minute[kind], 0)
  const [deaths, retries] = $derived([inLast(60, 'dead'), inLast(60, 'failed')])
  /** The groups are read again at once when the first failure or dead letter appears, or the last one goes. */
  const signs = $derived([Boolean(all), deaths > 0, Boolean(all?.dead_letters), retries > 0].join())
  const hasRetries = $derived(retries > 0)
  const failures = live(() => {
    const [of, retriedSinceMs] = [signs, hasRetries ? HOUR : undefined]
    return async (signal) => (untrack(() => all) ? { ...(await readFailures({ deadSinceMs: DAY, retriedSinceMs }, signal)), signs: of } : undefined)
  }, backingOff(10_000))
  const newDeadLetters = $derived(totalIn(failures.value, 'dead'))
  const hasFailures = $derived(deaths + retries + newDeadLetters > 0)
  /** Whether it is known that nothing has failed lately, and that no breaker is open. */
  const isHealthy = $derived.by(() => {
    const found = failures.value
    const isComplete = !failures.error && found?.signs === signs && !found.examined.some(({ trouble }) => trouble) && !found.skipped
    const areBreakersClosed = !breakers.error && breakers.value?.items.length === 0
    return !hasFailures && areBreakersClosed && !unserved.length && !problems.length && !missing_queues && (all ? isComplete : !is_restricted)
  })
  const alarm = $derived.by(() => {
    const since = Math.min(...groupsIn(failures.value, 'dead').map(({ firstAt }) => firstAt ?? Infinity))
    if (newDeadLetters) return `${many(newDeadLetters, 'job has', 'jobs have')} failed${since < Infinity ? ` since ${clock.time(since, 'minute')}` : ''}.`
    if (deaths && all?.dead_letters) return `${many(deaths, 'job has', 'jobs have')} failed in the last hour.`
    const failed = inLast(FAILING.minutes, 'failed') + inLast(FAILING.minutes, 'dead')
    const share = failed / (failed + inLast(FAILING.minutes, 'done'))
    return failed >= FAILING.attempts && share >= FAILING.share ? `${Math.round(share * 100)}% of attempts have failed in the last ${FAILING.minutes} minutes.` : ''
  })
  const headline = $derived(alarm || (breakers.value?.items.length ? `${breakersText(breakers.value)}.` : ''))
  const discarded = $derived((failures.value?.queues ?? []).reduce((sum, { records }) => sum + (records?.discarded_dead_letters ?? 0), 0))

  const hasLimits = $derived(Boolean(overview.value?.fullest_limits.length) || causes.some(({ limit }) => limit))
  const by = (order: string) => route.to(['queues'], { order })
  const totals = $derived<[number: number | undefined, name: string, href: string][]>([
    [all?.in_flight, 'in flight', by('in_flight')],
    [all?.delayed, 'delayed', by('delayed')],
    [all?.dead_letters ?? 0, 'dead-lettered', route.to(['failures'])],
    [discarded, 'discarded by retention', route.to(['failures'])],
    [workers.length, workers.length === 1 ? 'worker' : 'workers', route.to(['workers'])],
    [locks?.held, locks?.held === 1 ? 'lock held' : 'locks held', route.to(['locks'])],
  ])
  const again = () => [overview, queues, failures, registered, breakers].forEach(({ again }) => again())
</script>

{#snippet summary()}<Summary of={failures.value} {deaths} {retries} sinceMs={HOUR} />{/snippet}

<div class="stack">
  <Welcome />
  <div class="spread">
    <h1 class:bad={headline}>{overview.value ? headline || waitingText : 'Overview'}</h1>
    <ul class="totals">
      {#each totals as [number, name, href] (name)}
        {#if number}<li><a {href}><b>{count(number)}</b> {name}</a></li>{/if}
      {/each}
    </ul>
  </div>
  <Trouble of={overview} />
  {#if failures.error && !overview.error}<Trouble of={failures} />{/if}
  {#if breakers.error && !overview.error}<Trouble of={breakers} />{/if}
  <Breakers of={breakers.value} hasTitle={Boolean(alarm)} after={again} />
  {#if alarm}{@render summary()}{/if}
  <Unserved of={unserved} most={LISTED} />
  <Problems of={problems} most={LISTED} />
  <Circles found={overview.value?.deadlocks} after={again} />
  {#if overview.value}
    <section class="card" aria-label="Bottlenecks" hidden={Boolean(headline) && !waiting && !missing_queues && !is_restricted}>
      {#if headline && waiting}<h2>{waitingText}</h2>{/if}
      {#if causes.length}
        <Causes {causes} {workers} after={again} />
      {:else if !waiting}
        <p class="free">
          {#if isHealthy}<svg viewBox="0 0 24 24" role="img" aria-label="All is well"><circle cx="12" cy="12" r="12" /><path d="m7 12.500 3.500 3.500 6.500-7.500" /></svg>{/if}
          <span><b>There are no bottlenecks.</b> <span class="quiet">When work has to wait, this shows the limit, lock or worker that it waits for, and how to resolve it.</span></span>
        </p>
      {/if}
      {#if waiting > explained}<p class="note">{causes.length ? many(waiting - explained, 'more waits for another cause.', 'more wait for other causes.') : 'The causes are not known here.'} Each item in <a href={by('waiting')}>its queue</a> says why it waits.</p>{/if}
      {#if missing_queues}<p class="note bad">Omitted, because their nodes are not responding: {many(missing_queues, 'queue')}.</p>{/if}
      {#if is_restricted}<p class="note">This shows only what you have permission to see.</p>{/if}
    </section>
    {#if hasFailures && !alarm}{@render summary()}{/if}
    {#if overview.value.oldest_waiting.length || hasLimits}
      <div class="halves">
        {#if overview.value.oldest_waiting.length}
          <section class="card">
            <h2>Longest waiting</h2>
            <ul class="oldest">
              {#each overview.value.oldest_waiting.slice(0, LISTED) as { queue, channel, key_values, waits_ms } (channel)}
                {@const href = route.to(['queues', queue, 'channel', channel])}
                <li>
                  <span><a {href}>{queue}</a> <Pairs pairs={key_values} most={3} /></span> <span class="quiet time">{duration(waits_ms)}</span>
                  <span class="reason"><Reason {queue} {channel} {href} /></span>
                </li>
              {/each}
            </ul>
          </section>
        {/if}
        {#if hasLimits}<section class="card"><h2>The tightest limits</h2><Buckets given={overview.value} most={LISTED} /></section>{/if}
      </div>
    {/if}
    {#if all?.total}<section class="card"><h2>Finished work</h2><Activity minutes={overview.value.minutes} /></section>{/if}
  {/if}
  <section class="card">
    <div class="spread"><h2>Queues</h2><Act needs="queues.manage" onclick={createQueue}>New queue …</Act></div>
    <Trouble of={queues} />
    {#if queues.value?.items.length}
      <QueueTable queues={queues.value.items} {workers} order="waiting" />
      {#if queues.value.next_page_token}<p class="note"><a href={route.to(['queues'])}>All {all ? many(all.total, 'queue') : 'queues'}</a></p>{/if}
    {:else if queues.value}
      <p class="quiet">There is no queue yet. Producers enqueue items, and workers dequeue them.</p>
    {/if}
  </section>
  <Changes />
</div>

<style>
  ul { list-style: none; margin: 0; padding: 0; }
  .totals { display: flex; flex-wrap: wrap; gap: .25rem 1.25rem; }
  @media (max-width: 40rem) { h1 { font-size: 1.25rem; } .totals { font-size: .87rem; column-gap: .8rem; } }
  .totals a { color: var(--quiet); text-decoration: underline 1px var(--line); text-underline-offset: 5px; }
  .totals a:hover { text-decoration-color: var(--accent); }
  .totals b { color: var(--text); font-weight: 650; font-variant-numeric: tabular-nums; }
  .free { display: flex; gap: .9rem; align-items: center; margin: .5rem 0; }
  .free b { display: block; }
  .free svg { width: 2.4rem; flex: none; }
  circle { fill: var(--accent-back); }
  path { fill: none; stroke: var(--accent); stroke-width: 2; stroke-linecap: round; stroke-linejoin: round; }
  .note { font-size: .87rem; margin: .75rem 0 0; }
  .note:not(.bad) { color: var(--quiet); }
  .oldest { display: grid; gap: .6rem; grid-template-columns: minmax(0, 1fr); }
  .oldest li { display: grid; grid-template-columns: minmax(0, 1fr) max-content; gap: .15rem 1rem; overflow-wrap: anywhere; }
  .oldest li > :first-child { display: flex; flex-wrap: wrap; gap: .2rem .3rem; align-items: baseline; min-width: 0; }
  .oldest a { margin-right: .2rem; }
  .oldest :global(.pairs) { display: contents; font-size: .87rem; }
  .reason { font-size: .87rem; }
  .reason :global(a:not(:hover)) { color: var(--quiet); text-decoration: none; }
  .time { white-space: nowrap; font-variant-numeric: tabular-nums; }
</style>
