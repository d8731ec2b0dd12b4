<!-- The current limit of a bucket over time, against its ceiling. The times of an open breaker are shaded. -->
<script lang="ts">
  import type { Bucket } from '../lib/api'
  import { clock } from '../lib/clock.svelte'
  import { count, inWindow, many, visible } from '../lib/text'
  import { axisTop } from '../metrics/metrics'
  import Plot, { BOTTOM, TOP, type Scale } from '../metrics/Plot.svelte'

  /** `now`: when the bucket was read, in ms since 1970. */
  let { of, now }: { of: Bucket; now: number } = $props()
  /** The shortest time that is shown, in ms. */
  const LEAST_SPAN = 10_000
  /** A ceiling that is this many times as high as the curve would flatten it, and is only named. */
  const FAR_ABOVE = 5
  /** The width that the label of an outage needs, in pixels. */
  const LABEL = 76

  const ceiling = $derived(Number(of.limit))
  const history = $derived((of.adaptive?.history ?? []).map(({ ago_ms, limit }, index, all) => ({ from: now - ago_ms, to: now - (all[index + 1]?.ago_ms ?? 0), limit })))
  /** The history begins with the ceiling, for no time at all. */
  const lasting = $derived(history.filter(({ from, to }, index) => index || from < to))
  const outages = $derived(history.filter(({ limit }) => !limit))
  const limits = $derived(lasting.map(({ limit }) => limit))
  const highest = $derived(Math.max(0, ...limits))
  const hasCeiling = $derived(!highest || ceiling < highest * FAR_ABOVE)
  const steps = $derived(hasCeiling ? history : lasting)
  const top = $derived(axisTop(Math.max(2, highest, hasCeiling ? ceiling : 0), false))
  const begin = $derived(now - Math.max(LEAST_SPAN, (now - (steps[0]?.from ?? now)) * 1.02))
  const unit = $derived([of.unit && visible(of.unit), inWindow(of) || 'at once'].filter(Boolean).join(' '))
  const summary = $derived(`from ${count(Math.min(highest, ...limits))} to ${count(highest)}, with a ceiling of ${count(ceiling)}${outages.length ? `; the breaker opened ${many(outages.length, 'time')}` : ''}`)

  const stepAt = (at: number) => steps.findLast(({ from }) => from <= at)
  const pathOf = ({ x, y }: Scale) => steps.map(({ from, to, limit }, index) => `${index ? 'V' : `M${x(from).toFixed(1)} `}${y(limit).toFixed(1)}H${x(to).toFixed(1)}`).join('')
  const short = new Intl.NumberFormat('en', { notation: 'compact' })
</script>

<Plot title="Limit" {unit} {summary} {begin} end={now} {top} format={(value) => (value < 100_000 ? count(value) : short.format(value))}>
  {#snippet drawing(scale, pointedAt)}
    {@const { x, y } = scale}
    {#each outages as { from, to }, index (index)}
      <rect x={x(from)} y={TOP} width={Math.max(2, x(to) - x(from))} height={BOTTOM - TOP} />
      {#if x(to) - x(from) >= LABEL}<text class="outage" x={x((from + to) / 2)} y={BOTTOM - 24} text-anchor="middle">breaker open</text>{/if}
    {/each}
    {#if hasCeiling}<line x1={x(begin)} x2={x(now)} y1={y(ceiling)} y2={y(ceiling)} />{/if}
    <text x={x(now)} y={(hasCeiling ? y(ceiling) : TOP) - 6} text-anchor="end">ceiling {count(ceiling)}{hasCeiling ? '' : ', above the chart'}</text>
    <path d={pathOf(scale)} />
    {@const step = stepAt(pointedAt ?? now)}
    {#if step}<circle cx={x(pointedAt ?? now)} cy={y(step.limit)} r="3" />{/if}
  {/snippet}
  {#snippet tip(at)}
    {@const step = stepAt(at)}
    <span class="quiet">{clock.time(at)} {clock.offset(at)}</span>
    <b>{!step ? 'not recorded' : step.limit ? `${count(step.limit)} of ${count(ceiling)}` : 'breaker open'}</b>
  {/snippet}
</Plot>

<style>
  rect { fill: var(--drawn-bad); opacity: .22; }
  text { fill: var(--quiet); }
  .outage { fill: var(--bad); }
  line { stroke: var(--quiet); stroke-dasharray: 5 4; }
  path { fill: none; stroke: var(--series-1); stroke-width: 2; stroke-linejoin: round; }
  circle { fill: var(--series-1); }
</style>
