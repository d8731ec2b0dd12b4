<!-- Bands from what waits to the rows of the causes. -->
<script lang="ts">
  import type { Cause } from '../lib/api'
  import { layOut, type Band, type Source } from '../lib/flows'
  import { route } from '../lib/route.svelte'
  import { count } from '../lib/text'

  interface Props {
    causes: Cause[]
    sources: Source[]
    /** The heights of the rows, in pixels. */
    rows: number[]
    /** The row under the pointer, or -1. */
    pointed: number
    colourOf: (cause: Cause) => string
  }
  let { causes, sources, rows, pointed, colourOf }: Props = $props()
  /** The width of the bars at both ends, in pixels. */
  const BAR = 6
  let width = $state(0)
  let pointedSource = $state(-1)
  const { left, right, bands } = $derived(layOut(sources, causes, rows))

  function outline({ from, to, width: thick }: Band): string {
    const [middle, end] = [width / 2, width - BAR]
    return `M${BAR} ${from}C${middle} ${from} ${middle} ${to} ${end} ${to}v${thick}C${middle} ${to + thick} ${middle} ${from + thick} ${BAR} ${from + thick}z`
  }
  const isFaint = ({ cause, source }: Band) => (pointed >= 0 && cause !== pointed) || (pointedSource >= 0 && source !== pointedSource)
</script>

<ul aria-label="Waiting">
  {#each sources as { kind, name, total }, index (kind + name)}
    <li style:top="{left[index]!.top + left[index]!.height / 2}px" onpointerenter={() => (pointedSource = index)} onpointerleave={() => (pointedSource = -1)}>
      {#if kind === 'queue'}<a href={route.to(['queues', name, 'items'])} title={name}>{name}</a>{:else}<b>{name}</b>{/if}
      <span>{count(total)} {total === 1 ? 'waits' : 'wait'}</span>
    </li>
  {/each}
</ul>
<div bind:clientWidth={width}>
  {#if width}
    <svg aria-hidden="true">
      {#each bands as band (`${band.source} ${band.cause}`)}
        <path d={outline(band)} fill={colourOf(causes[band.cause]!)} class:faint={isFaint(band)}><title>{count(band.waiting)} of {sources[band.source]!.name}</title></path>
      {/each}
      {#each left as { top, height }, index (index)}<rect y={top} width={BAR} {height} rx="1.5" fill="var(--quiet)" />{/each}
      {#each right as { top, height }, index (index)}<rect x={width - BAR} y={top} width={BAR} {height} rx="1.5" fill={colourOf(causes[index]!)} />{/each}
    </svg>
  {/if}
</div>

<style>
  ul, div { position: absolute; top: 0; bottom: 0; }
  ul { left: 0; width: 8.6rem; list-style: none; margin: 0; padding: 0; }
  div { left: 9.2rem; right: 0; }
  li { position: absolute; right: 0; max-width: 100%; translate: 0 -50%; text-align: right; line-height: 1.25; }
  a, b { display: block; font-weight: 600; color: inherit; text-decoration: none; white-space: nowrap; overflow: hidden; text-overflow: ellipsis; }
  a:hover { color: var(--accent); text-decoration: underline; }
  b { font-weight: 400; }
  span { color: var(--quiet); font-size: .82rem; font-variant-numeric: tabular-nums; }
  svg { width: 100%; height: 100%; display: block; overflow: visible; }
  path { opacity: .38; transition: opacity .15s; }
  .faint { opacity: .1; }
</style>
