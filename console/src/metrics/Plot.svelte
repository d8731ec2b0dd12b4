<!-- The frame of a chart over time: its caption, its axes, and a tooltip. All times are in ms since 1970. -->
<script lang="ts" module>
  /** The edges of the drawing, in pixels. */
  export const TOP = 24
  export const BOTTOM = 168

  /** From a time and a value to pixels. */
  export interface Scale {
    x: (at: number) => number
    y: (value: number) => number
  }
</script>

<script lang="ts">
  import type { Snippet } from 'svelte'
  import { ticks } from '../lib/axis'
  import { clock } from '../lib/clock.svelte'

  interface Props {
    title: string
    unit: string
    /** What the drawing shows, for screen readers. */
    summary: string
    begin: number
    end: number
    /** The top of the axis. */
    top: number
    format: (value: number) => string
    drawing: Snippet<[Scale, pointedAt: number | undefined]>
    tip: Snippet<[at: number]>
    onpick?: (at: number) => void
  }
  let { title, unit, summary, begin, end, top, format, drawing, tip, onpick }: Props = $props()
  const [HEIGHT, LEFT, RIGHT] = [190, 52, 10]

  let width = $state(0)
  /** Where the pointer is, from 0 to 1. */
  let share = $state<number>()
  const pointedAt = $derived(share === undefined ? undefined : Math.floor(begin + share * (end - begin)))
  const x = (at: number) => LEFT + ((at - begin) / (end - begin)) * (width - LEFT - RIGHT)
  const y = (number: number) => BOTTOM - (number / top) * (BOTTOM - TOP)
  const times = $derived(ticks(begin, end, Math.max(2, (width - LEFT) / (end - begin > 6 * 3_600_000 ? 105 : 80))).filter(({ at }) => x(at) < width - 30))

  function point({ clientX, currentTarget }: PointerEvent) {
    const found = (clientX - (currentTarget as Element).getBoundingClientRect().left - LEFT) / (width - LEFT - RIGHT)
    share = found >= 0 && found < 1 ? found : undefined
  }
</script>

<figure bind:clientWidth={width}>
  <figcaption><b>{title}</b> <span class="quiet">{unit}</span></figcaption>
  {#if width}
    <!-- svelte-ignore a11y_click_events_have_key_events, a11y_no_noninteractive_element_interactions -->
    <svg {width} height={HEIGHT} class:picks={onpick} role="img" aria-label="{title}, {unit}: {summary}" onpointermove={point} onpointerdown={point} onpointerleave={() => (share = undefined)}
      onclick={() => pointedAt === undefined || onpick?.(pointedAt)}>
      {#each [0, top / 2, top] as level (level)}
        <line x1={LEFT} x2={width - RIGHT} y1={y(level)} y2={y(level)} />
        <text x={LEFT - 6} y={y(level) + 4} text-anchor="end">{level ? format(level) : 0}</text>
      {/each}
      {#each times as { at, text } (at)}<text x={x(at)} y={HEIGHT - 5} text-anchor="middle">{end - begin > 2 * 86_400_000 ? clock.day(at) : text}</text>{/each}
      {@render drawing({ x, y }, pointedAt)}
    </svg>
    {#if pointedAt !== undefined}
      {@const isLeft = x(pointedAt) < width / 2}
      <div class="tip" style:left={isLeft ? 'auto' : `${LEFT}px`} style:right={isLeft ? '0' : 'auto'}>{@render tip(pointedAt)}</div>
    {/if}
  {/if}
</figure>

<style>
  figure { margin: 0; position: relative; min-width: 0; contain: inline-size; }
  figcaption { overflow-wrap: anywhere; }
  figcaption b { font-weight: 650; }
  figcaption span { font-size: .87rem; }
  svg { display: block; font-size: 11.5px; font-variant-numeric: tabular-nums; max-width: 100%; }
  .picks { cursor: pointer; }
  text { fill: var(--quiet); }
  line { stroke: var(--line); }
  .tip {
    position: absolute; z-index: 1; top: 2.75rem; display: grid; max-width: 42%; padding: .4rem .6rem; font-size: .82rem; overflow-wrap: anywhere; pointer-events: none;
    background: var(--card); border: 1px solid var(--line); border-radius: 8px; box-shadow: 0 4px 16px rgb(0 0 0 / .15);
  }
</style>
