<!-- One figure over time, with a line for each group, and the changes as numbered marks. -->
<script lang="ts">
  import type { Figures } from '../lib/api'
  import { changeText } from '../lib/changes'
  import { clock } from '../lib/clock.svelte'
  import { axisTop, type Metrics, type Series } from './metrics'
  import Plot, { BOTTOM, TOP, type Scale } from './Plot.svelte'

  interface Props {
    title: string
    unit: string
    of: Metrics
    /** Nothing leaves a gap in the line. A step without attempts has no figures. */
    value: (figures: Figures | undefined) => number | undefined
    format: (value: number) => string
    /** The lowest top of the axis. */
    least: number
    isTime?: boolean
    /** Shows the work between two times. */
    open: (from: number, to: number) => void
  }
  let { title, unit, of, value, format, least, isTime = false, open }: Props = $props()

  const { starts, step_ms, markers } = $derived(of)
  const lines = $derived(of.series.filter(({ colour }) => colour).map((series) => ({ series, values: starts.map((start) => value(series.steps.get(start))) })))
  const most = $derived(Math.max(0, ...lines.flatMap(({ values }) => values.map((one) => one ?? 0))))
  const top = $derived(axisTop(Math.max(least, most), isTime))
  const [begin, end] = $derived([starts[0]!, starts.at(-1)! + step_ms])
  const middle = (index: number) => starts[index]! + step_ms / 2
  const stepAt = (at: number) => Math.floor((at - begin) / step_ms)

  /** The line between two steps. A value without a neighbour is a dot. */
  function pathOf({ x, y }: Scale, values: (number | undefined)[], from: number, to: number): string {
    const point = (number: number, index: number) => `${x(middle(index)).toFixed(1)} ${y(number).toFixed(1)}`
    return values.map((number, index) => (number === undefined || index < from || index > to ? '' : index > from && values[index - 1] !== undefined ? `L${point(number, index)}` : `M${point(number, index)}h0`)).join('')
  }
  const isAlone = (values: (number | undefined)[], index: number) => values[index - 1] === undefined && values[index + 1] === undefined

  const valuesAt = (index: number) =>
    lines.flatMap(({ series, values }): [Series, number][] => (values[index] === undefined ? [] : [[series, values[index]]])).sort((one, other) => other[1] - one[1])
</script>

<!-- With the keyboard, the table has the figures, and the tab Timeline has the work. -->
<Plot {title} {unit} summary="at most {format(most)}" {begin} {end} {top} {format} onpick={(at) => open(starts[stepAt(at)]!, starts[stepAt(at)]! + step_ms)}>
  {#snippet drawing(scale, pointedAt)}
    {@const { x, y } = scale}
    {@const pointed = pointedAt === undefined ? undefined : stepAt(pointedAt)}
    {#if pointed !== undefined}<rect class="pointed" x={x(starts[pointed]!)} y={TOP} width={x(begin + step_ms) - x(begin)} height={BOTTOM - TOP} />{/if}
    {#each markers as { number, start }, index (start)}
      {@const at = x(start + step_ms / 2)}
      <g class="marker">
        <line x1={at} x2={at} y1={TOP - 6} y2={BOTTOM} />
        {#if markers[index - 1]?.number !== number}<circle cx={at} cy="10" r="8" /><text x={at} y="14" text-anchor="middle">{number}</text>{/if}
      </g>
    {/each}
    {#each lines as { series, values }, index (index)}
      {@const last = values.length - 1}
      <g style:color={series.colour}>
        <path d={pathOf(scale, values, 0, last - 1)} /><path class="open" d={pathOf(scale, values, last - 1, last)} />
        {#each values as number, at (at)}
          {#if number !== undefined && (at === pointed || (at === last && number > 0) || isAlone(values, at))}<circle cx={x(middle(at))} cy={y(number)} r="3" fill="currentColor" />{/if}
        {/each}
      </g>
    {/each}
  {/snippet}
  {#snippet tip(at)}
    {@const pointed = stepAt(at)}
    {@const start = starts[pointed]!}
    <span class="quiet">{clock.time(start, step_ms < 60_000 ? 'second' : 'minute')} {clock.offset(start)}{pointed === starts.length - 1 ? ', so far' : ''}</span>
    {#each valuesAt(pointed) as [{ name, colour }, number], index (index)}<span><i class="swatch" style:background={colour}></i> {name} <b>{format(number)}</b></span>{/each}
    {#each markers.find((marker) => marker.start === start)?.changes.slice(0, 3) ?? [] as change, index (index)}<span>{changeText(change)}</span>{/each}
  {/snippet}
</Plot>

<style>
  .pointed { fill: var(--accent-back); }
  path { fill: none; stroke: currentColor; stroke-width: 2; stroke-linejoin: round; stroke-linecap: round; }
  path.open { stroke-dasharray: 1 4; }
  .marker line { stroke: var(--quiet); stroke-dasharray: 3 3; }
  .marker circle { fill: var(--card); stroke: var(--quiet); }
  .marker text { fill: var(--text); font-size: 10.5px; }
</style>
