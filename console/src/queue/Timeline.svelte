<!-- The timeline of a queue: who worked when, and how much waited. The address has the grouping and the span of time. -->
<script lang="ts">
  import { read, type Activity, type Bucket, type Item, type Page, type Queue, type Rule, type WorkerList } from '../lib/api'
  import { spanOf } from '../lib/axis'
  import { clock } from '../lib/clock.svelte'
  import { Feed } from '../lib/feed'
  import { barsOf, groupsOf, keysOf, rulesBy, WORKER, type Bar } from '../lib/lanes'
  import { live } from '../lib/live.svelte'
  import { route } from '../lib/route.svelte'
  import { command } from '../lib/shell'
  import { many, pathOf } from '../lib/text'
  import Command from '../parts/Command.svelte'
  import Lanes from '../parts/Lanes.svelte'
  import Spans from '../parts/Spans.svelte'
  import Trouble from '../parts/Trouble.svelte'
  import { liveIfAvailable } from '../workers/workers'
  import Work from './Work.svelte'

  let { queue, of }: { queue: string; of: Queue | undefined } = $props()
  const SPANS = ['1m', '5m', '15m', '1h', '6h', '1d']
  /** A span that nobody has chosen has at least so much work, if there is some. */
  const ENOUGH = 40
  /** Items in flight that are drawn. */
  const RUNNING = 300
  /** Lanes have a label for each group. */
  const GROUPS = 12
  const MINUTE = 60_000
  /** In a queue with so many channels, it takes long to find what is in flight. */
  const MANY_CHANNELS = 20_000
  /** The time between two reads, in ms. */
  const [PAUSE, LONG_PAUSE] = [3000, 20_000]
  /** Keys that are shown beside each other. */
  const KEYS = 4

  const path = $derived(pathOf(queue))
  const feed = $derived(new Feed(`${path}/history`))
  const chosen = $derived({ from: Date.parse(route.param('from')), to: Date.parse(route.param('to')) })
  const isPast = $derived(chosen.from < chosen.to)

  const work = live(() => {
    const [since, from] = [isPast ? chosen.from : Date.now() - (spanOf(route.param('span')) ?? 0), feed]
    return async (signal) => {
      const [entries, running, buckets] = await Promise.all([
        from.read(since, signal),
        read<Page<Item>>(`${path}/items/query?states=in_flight`, { limit: RUNNING }, signal),
        read<Page<Bucket>>('/limiter/buckets/query', { where: { _willow_queue_name: { eq: queue } } }, signal).catch(() => ({ items: [] })),
      ])
      const now = Date.now()
      return { now, bars: barsOf(entries, running.items, now), oldest: entries.at(-1)?.to, buckets: buckets.items }
    }
  }, () => ((of?.channels ?? 0) > MANY_CHANNELS ? LONG_PAUSE : PAUSE))
  const rules = live(() => async (signal) => {
    const query = { where: { _willow_queue_name: { exists: true } }, limit: 200 }
    return rulesBy((await read<Page<Rule>>('/limiter/rules/query', query, signal).catch(() => ({ items: [] }))).items, queue)
  }, 60_000)
  const registered = liveIfAvailable<WorkerList>('/workers', LONG_PAUSE)
  const activity = live(() => async (signal) => (await read<Activity>(`${path}/activity`, undefined, signal)).minutes, 15_000)

  const bars = $derived(work.value?.bars ?? [])
  const now = $derived(work.value?.now ?? Date.now())
  const keys = $derived(keysOf(bars))
  const by = $derived(route.param('by') || (rules.value && keys.find((key) => rules.value!.has(key))) || WORKER)

  /** The shortest span that has enough work. It stays while somebody looks. */
  let fitting = $state('')
  $effect(() => {
    if (fitting || !work.value) return
    const begins = work.value.bars.map(({ to }) => to).sort((one, other) => other - one)
    const wanted = now - (begins[Math.min(ENOUGH, begins.length) - 1] ?? now)
    fitting = SPANS.find((span) => spanOf(span)! >= wanted) ?? SPANS.at(-1)!
  })
  const span = $derived(spanOf(route.param('span')) ? route.param('span') : fitting || SPANS[0]!)
  const range = $derived<[number, number]>(isPast ? [chosen.from, chosen.to] : [now - spanOf(span)!, now])
  const since = $derived(work.value?.oldest ?? range[1])
  const known = $derived<[number, number]>([Math.min(Math.max(range[0], since), range[1] - 1), range[1]])
  const found = $derived(groupsOf(bars, by, rules.value?.get(by), work.value?.buckets ?? [], known, GROUPS, registered.value?.workers ?? []))
  const shown = $derived(found.groups.flatMap(({ bars }) => bars))

  /** How many items were in the queue at the end of each minute, backwards from now. */
  const depths = $derived.by(() => {
    if (!of || !activity.value) return []
    let items = of.counts.waiting + of.counts.delayed + of.counts.in_flight
    const found: [number, number][] = [[now, items]]
    let at = Math.floor(now / MINUTE) * MINUTE
    for (const minute of activity.value.toReversed()) {
      items = Math.max(0, items + minute.done + minute.dead + minute.cancelled - minute.enqueued)
      found.unshift([at, items])
      at -= MINUTE
    }
    return found
  })

  const summary = $derived(`${many(shown.length, 'attempt')} by ${by}, ${clock.time(range[0])} to ${clock.time(range[1])} ${clock.offset(range[1])}. The table below has the same data.`)
  const address = ({ item }: Bar) => route.to(['queues', queue, 'item', item])
  function open(bar: Bar, isNewTab: boolean) {
    if (isNewTab) window.open(address(bar), '_blank', 'noopener')
    else location.hash = address(bar)
  }
  const iso = (at: number) => new Date(at).toISOString().replace(/\.\d+/, '')
  const select = (from: number, to: number) =>
    (location.hash = route.with({ from: iso(from), to: iso(Math.max(to, from + 2000)), span: undefined }))
</script>

<section class="card">
  <div class="spread tools">
    <div class="row toggles">
      <span class="quiet">Lanes by</span>
      {#each [WORKER, ...keys.slice(0, KEYS)] as key (key)}
        <a class="pill" aria-current={by === key} href={route.with({ by: key })}>{key}</a>
      {/each}
      {#if keys.length > KEYS}
        <select aria-label="Another key" value={keys.indexOf(by) >= KEYS ? by : ''} onchange={(event) => (location.hash = route.with({ by: event.currentTarget.value }))}>
          <option value="" disabled>another key</option>
          {#each keys.slice(KEYS) as key (key)}<option>{key}</option>{/each}
        </select>
      {/if}
    </div>
    {#if isPast}
      <div class="row toggles">
        <span>{clock.time(range[0])} to {clock.time(range[1])}</span>
        <a class="pill" href={route.with({ from: undefined, to: undefined })}>Back to now</a>
      </div>
    {:else}<Spans spans={SPANS} current={span} />{/if}
  </div>
  <Trouble of={work} />
  {#if work.value}
    <Lanes groups={found.groups} {by} {range} {since} {depths} {summary} {open} {select} />
    {#if !shown.length}
      <p>Nothing has run in this time.{#if of?.counts.waiting}{' '}<a href={route.to(['queues', queue, 'items'])}>{many(of.counts.waiting, 'item')} {of.counts.waiting === 1 ? 'waits' : 'wait'}: see why</a>.{/if}</p>
    {/if}
    {#if of && !of.history_bytes}
      <p>This queue keeps no history, so only items in flight are shown. To keep some:</p>
      <Command text={command('queue update', [queue], { 'history-bytes': '256KiB' })} />
    {/if}
    <div class="spread foot quiet">
      <div class="row legend">
        {#each ['done', 'failed', 'running', 'cancelled'] as kind (kind)}
          <span class="row"><svg viewBox="0 0 14 14" aria-hidden="true"><rect class={kind} x=".5" y=".5" width="13" height="13" rx="3" /></svg>{kind === 'running' ? 'in flight' : kind}</span>
        {/each}
      </div>
      <span>
        {#if found.others}The {GROUPS} with the most work; {many(found.others, 'other')} left out.{/if}
        {#if since > range[0] && shown.length}The history starts at {clock.time(since)}.{/if}
        Click a bar for its item. Drag to see only that time.
      </span>
    </div>
    {#if shown.length}<Work groups={found.groups} {by} {address} />{/if}
  {/if}
</section>

<style>
  .tools { margin-bottom: 1rem; }
  select { padding: .05rem .4rem; font-size: .85rem; }
  .foot { font-size: .85rem; margin-top: .75rem; }
  .legend { gap: .3rem 1.1rem; }
  .legend svg { width: .85rem; overflow: visible; }
  .done { fill: var(--drawn-done); }
  .failed { fill: url(#failed); }
  .running { fill: var(--drawn-running); }
  .cancelled { fill: none; stroke: var(--quiet); }
</style>
