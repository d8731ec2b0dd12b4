<!-- The work of a queue as bars: a lane for each place, with the number of items above. -->
<script lang="ts">
  import { ticks } from '../lib/axis'
  import { clock } from '../lib/clock.svelte'
  import { box, layoutOf } from '../lib/drawing'
  import { WORKER, type Bar, type Group } from '../lib/lanes'
  import { reasonText, RESULTS } from '../lib/results'
  import { count, duration } from '../lib/text'
  import Marks from './Marks.svelte'
  import Pairs from './Pairs.svelte'

  interface Props {
    groups: Group[]
    by: string
    range: [begin: number, end: number]
    /** Since when the history knows all work. */
    since: number
    /** How many items were in the queue, the oldest first. */
    depths: [at: number, items: number][]
    /** The picture in words. */
    summary: string
    open: (bar: Bar, isNewTab: boolean) => void
    select: (begin: number, end: number) => void
  }
  let { groups, by, range, since, depths, summary, open, select }: Props = $props()
  const KINDS = ['done', 'cancelled', 'running', 'failed'] as const
  /** A thin bar can be hit from this far away, in pixels. */
  const NEAR = 4
  /** A shorter way is a click. */
  const DRAG = 6
  /** A shorter wait is only the time of the calls, in ms. */
  const NO_WAIT = 50

  let width = $state(0)
  let near = $state.raw<{ bar: Bar; x: number; y: number }>()
  let drag = $state.raw<{ from: number; to: number }>()
  const layout = $derived(layoutOf(groups, width))
  /** The place of the backlog. On a narrow screen, its name is above it. */
  const [HIGH, LOW] = $derived(layout.isWide ? [30, 82] : [44, 88])
  const [begin, end] = $derived(range)
  const x = (at: number) => layout.left + ((at - begin) / (end - begin)) * (layout.right - layout.left)
  const clipped = (at: number) => Math.max(layout.left, Math.min(layout.right, x(at)))
  const timeAt = (px: number) => begin + ((px - layout.left) / (layout.right - layout.left)) * (end - begin)
  const axis = $derived(width ? ticks(begin, end, Math.max(2, Math.floor((layout.right - layout.left) / 95))) : [])

  /** The points from which the line in the picture is drawn: also the next one beyond each edge. */
  const drawn = $derived(depths.filter((_, index) => (depths[index + 1]?.[0] ?? Infinity) > begin && (depths[index - 1]?.[0] ?? 0) < end))
  const most = $derived(Math.max(1, ...drawn.map(([, items]) => items)))
  const line = $derived(depths.map(([at, items]) => `${x(at).toFixed(1)},${(LOW - (Math.min(items, most) / most) * (LOW - HIGH)).toFixed(1)}`).join(' '))

  function shape(bars: Bar[], top: number, kind: Bar['kind']): string {
    return bars.filter((bar) => bar.kind === kind).map(({ from, to }) => {
      const [left, right] = [clipped(from), clipped(to)]
      return box(left, top, Math.max(1.5, right - left - 1), layout.lane)
    }).join('')
  }

  function placeOf({ clientX, clientY, currentTarget }: PointerEvent) {
    const { left, top } = (currentTarget as Element).getBoundingClientRect()
    return { px: Math.max(layout.left, Math.min(layout.right, clientX - left)), py: clientY - top }
  }

  function find(event: PointerEvent): Bar | undefined {
    const { px, py } = placeOf(event)
    const lane = layout.rows.flatMap(({ lanes }) => lanes).find(({ top }) => py >= top && py <= top + layout.lane)
    const away = ({ from, to }: Bar) => Math.max(x(from) - px, px - x(to), 0)
    return lane?.bars.filter((bar) => away(bar) < NEAR).sort((one, other) => away(one) - away(other))[0]
  }

  function move(event: PointerEvent) {
    const { px, py } = placeOf(event)
    if (drag) drag = { ...drag, to: px }
    const bar = event.pointerType === 'touch' ? undefined : find(event)
    near = bar && !(drag && Math.abs(drag.to - drag.from) > DRAG) ? { bar, x: px, y: py } : undefined
  }

  function press(event: PointerEvent) {
    if (event.button !== 0) return
    const { px } = placeOf(event)
    drag = { from: px, to: px }
    ;(event.currentTarget as Element).setPointerCapture(event.pointerId)
  }

  function release(event: PointerEvent) {
    if (!drag) return
    const [from, to] = [drag.from, drag.to].sort((one, other) => one - other) as [number, number]
    drag = undefined
    if (to - from > DRAG) return select(timeAt(from), timeAt(to))
    const bar = find(event)
    if (bar) open(bar, event.metaKey || event.ctrlKey)
  }
  const share = ({ used = 0 }: Group) => `${Math.round(used * 100)}% ${by === WORKER ? 'busy' : 'used'}`
  const waits = ({ waited_ms }: Group) => (waited_ms < NO_WAIT ? 'no wait' : `waits ${duration(waited_ms)}`)
  const isFull = ({ used = 0, limit }: Group) => limit !== undefined && used > 0.9
</script>

<figure bind:clientWidth={width}>
  {#if width}
    <svg {width} height={layout.height} role="img" aria-label={summary} class:near onpointermove={move} onpointerdown={press} onpointerup={release}
      onpointercancel={() => (drag = undefined)} onpointerleave={() => (near = undefined)}>
      <Marks />
      <clipPath id="shown"><rect x={layout.left} y="0" width={layout.right - layout.left} height={layout.height} /></clipPath>
      {#each axis as { at, text } (at)}
        {@const place = x(at)}
        <line class="tick" x1={place} x2={place} y1="20" y2={layout.height - 8} />
        <text class="quiet" x={place} y="13" text-anchor={place < layout.left + 24 ? 'start' : place > width - 24 ? 'end' : 'middle'}>{text}</text>
      {/each}
      {#if layout.isWide}<text class="quiet" x="0" y="13">Times in {clock.offset(end)}</text>{/if}

      <g clip-path="url(#shown)">
        {#if depths.length}
          <polygon class="backlog" points="{x(depths[0]![0])},{LOW} {line} {x(depths.at(-1)![0])},{LOW}" />
          <polyline class="backlog" points={line} />
        {/if}
      </g>
      {#if depths.length}
        <text class="name" x="0" y={layout.isWide ? 52 : 36}>In the queue{layout.isWide ? '' : `: ${count(depths.at(-1)![1])}`}</text>
        {#if layout.isWide}
          <text class="quiet" x="0" y="69">now {count(depths.at(-1)![1])}</text>
          <text class="quiet" x={layout.right + 14} y="52">at most {count(most)}</text>
        {/if}
      {/if}

      {#each layout.rows as { group, top, lanes } (group.name)}
        {@const [right, anchor] = layout.isWide ? [layout.right + 14, 'start' as const] : [width, 'end' as const]}
        {#each lanes as { top, bars }, index (index)}
          <rect class="lane" x={layout.left} y={top} width={layout.right - layout.left} height={layout.lane} rx="3" />
          {#each KINDS as kind (kind)}<path class={kind} d={shape(bars, top, kind)} />{/each}
        {/each}
        {@const name = `${by === WORKER ? '' : `${by} `}${group.name}`}
        <text class="name" x="0" y={top + (layout.isWide ? 16 : 13)}><title>{name}</title>{name.length > 20 ? `${name.slice(0, 19)}…` : name}{#if !layout.isWide && group.limit !== undefined}<tspan class="quiet" dx="6">{count(group.limit)} at once</tspan>{/if}</text>
        {#if layout.isWide && (group.limit !== undefined || group.hidden)}
          <text class="quiet" x="0" y={top + 33}>{group.hidden ? `${count(group.hidden)} more not drawn` : `${count(group.limit!)} at once`}</text>
        {/if}
        {#if group.used !== undefined}<text class="name" class:full={isFull(group)} x={right} y={top + (layout.isWide ? 16 : 13)} text-anchor={anchor}>{share(group)}{#if !layout.isWide}<tspan class="quiet" dx="6">{waits(group)}</tspan>{/if}</text>{/if}
        {#if layout.isWide && (group.limit !== undefined || group.used === undefined)}
          <text class="quiet" x={right} y={top + (group.used === undefined ? 16 : 33)}>{waits(group)}<title>The median</title></text>
        {/if}
      {/each}

      {#if since > begin && groups.length}
        <!-- On a narrow screen, names stand between the lanes. -->
        {#each layout.rows.flatMap(({ lanes }) => lanes) as { top }, index (index)}
          <rect class="unknown" x={layout.left} y={top} width={clipped(since) - layout.left} height={layout.lane} />
          <line class="since" x1={clipped(since)} x2={clipped(since)} y1={top} y2={top + layout.lane} />
        {/each}
      {/if}
      {#if drag}<rect class="drag" x={Math.min(drag.from, drag.to)} y="18" width={Math.abs(drag.to - drag.from)} height={layout.height - 24} />{/if}
    </svg>
  {/if}
  {#if near}
    {@const { bar } = near}
    <div class="tip" style:left="{Math.min(near.x + 14, width - 280)}px" style:top="{near.y + 18}px">
      <Pairs pairs={bar.key_values} />
      <p><span class="pill {bar.kind}">{bar.kind === 'running' ? 'in flight' : RESULTS[bar.kind]}</span> {clock.time(bar.from)} to {bar.kind === 'running' ? 'now' : clock.time(bar.to)}</p>
      <p>{bar.consumer ?? 'a worker'}, attempt {bar.attempt}: waited {duration(bar.waited_ms)}, {bar.kind === 'running' ? 'runs for' : 'ran'} {duration(bar.to - bar.from)}</p>
      {#if bar.reason}<p class="bad">{reasonText(bar.reason)}</p>{/if}
    </div>
  {/if}
</figure>

<style>
  figure { margin: 0; position: relative; }
  svg { display: block; font-size: 12.5px; font-variant-numeric: tabular-nums; touch-action: pan-y; user-select: none; cursor: crosshair; }
  svg.near { cursor: pointer; }
  text { fill: var(--text); }
  .name { font-weight: 600; }
  .quiet { fill: var(--quiet); font-weight: 400; }
  .full { fill: var(--bad); }
  .tick { stroke: var(--line); }
  .lane { fill: light-dark(#f0f3f0, #252b27); }
  polygon.backlog { fill: var(--drawn-waiting); opacity: .28; }
  polyline.backlog { fill: none; stroke: var(--drawn-waiting); stroke-width: 2; }
  .done { fill: var(--drawn-done); }
  .failed { fill: url(#failed); }
  .cancelled { fill: none; stroke: var(--quiet); }
  .running { fill: var(--drawn-running); }
  .unknown { fill: var(--card); opacity: .8; }
  .since { stroke: var(--quiet); stroke-dasharray: 3 3; }
  .drag { fill: var(--accent); opacity: .18; }
  .tip {
    position: absolute; z-index: 2; width: 280px; pointer-events: none; background: var(--card); border: 1px solid var(--line); border-radius: 10px;
    padding: .6rem .75rem; font-size: .85rem; box-shadow: 0 6px 24px rgb(0 0 0 / .18); overflow-wrap: anywhere;
  }
  .tip p { margin: .3rem 0 0; }
</style>
