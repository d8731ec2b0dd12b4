<!-- The life of an item as a line: when it waited, and when somebody worked on it. -->
<script lang="ts">
  import { clock } from '../lib/clock.svelte'
  import type { Step } from '../lib/life'
  import { RESULTS } from '../lib/results'
  import { duration } from '../lib/text'
  import Marks from './Marks.svelte'

  /** `beginsWhenReady`: the history does not say when the item was enqueued. */
  let { steps, beginsWhenReady }: { steps: Step[]; beginsWhenReady: boolean } = $props()
  const HEIGHT = 34
  const TOP = 26
  /** About the width of a letter, in pixels. */
  const LETTER = 6.7
  const WORDS = { ...RESULTS, running: 'in flight', waited: 'waited', later: 'delayed' }

  let width = $state(0)
  const begin = $derived(steps[0]!.from)
  const length = $derived(Math.max(1, steps.at(-1)!.to - begin))
  const x = (at: number) => ((at - begin) / length) * (width - 2) + 1
  const sum = (kinds: string[]) => steps.filter(({ kind }) => kinds.includes(kind)).reduce((sum, { from, to }) => sum + to - from, 0)
  const worked = $derived(steps.filter(({ attempt }) => attempt).reduce((sum, { from, to }) => sum + to - from, 0))
  const times = $derived(Object.entries({ 'was delayed': sum(['later']), 'waited': sum(['waited']), 'ran': worked }).filter(([, ms]) => ms))
  const spent = $derived(new Intl.ListFormat('en-GB').format(times.map(([what, ms]) => `${what} ${duration(ms)}`)))
  const parts = $derived(worked ? `of which it ${spent}` : 'without an attempt')
  const summary = $derived(`${duration(length)}${beginsWhenReady ? ' since it was ready' : ''}, ${parts}`)

  interface Drawn extends Step {
    left: number
    width: number
    /** What fits beside or in it. */
    label: string
  }
  const drawn = $derived.by(() => {
    let free = 0
    return steps.map((step): Drawn => {
      const [left, right] = [x(step.from), x(step.to)]
      const size = Math.max(step.attempt ? 4 : 0, right - left)
      const labels = step.attempt
        ? [`${step.attempt}. ${step.consumer ?? 'a worker'}`, `${step.attempt}.`]
        : [`${WORDS[step.kind]} ${duration(step.to - step.from)}`, duration(step.to - step.from)]
      // The name of a worker may be longer than its bar, as long as there is room until the next one.
      const room = step.attempt ? width - Math.max(left, free) : size - 8
      const label = (step.attempt && left < free ? [] : labels).find((text) => text.length * LETTER < room) ?? ''
      if (step.attempt && label) free = left + label.length * LETTER + 10
      return { ...step, left, width: size, label }
    })
  })
  const isLong = $derived(width > 420)
</script>

<h2>Lifecycle: {summary}</h2>
<figure bind:clientWidth={width}>
  {#if width}
    <svg {width} height="92" role="img" aria-label="Lifecycle: {summary}. The list of attempts has the same data.">
      <Marks />
      {#each drawn as step, index (index)}
        {@const middle = step.left + step.width / 2}
        <g>
          <title>{WORDS[step.kind]} {duration(step.to - step.from)}, from {clock.time(step.from)} {clock.offset(step.from)}{step.consumer ? `, at ${step.consumer}` : ''}</title>
          {#if step.attempt}
            <rect class={step.kind} x={step.left} y={TOP} width={step.width} height={HEIGHT} rx="4" />
            <text class="name" x={step.left} y={TOP - 8}>{step.label}</text>
          {:else if step.kind === 'waited'}
            <rect class="waited" x={step.left} y={TOP + 8} width={step.width} height={HEIGHT - 16} />
            <text x={middle} y={TOP + 21} text-anchor="middle">{step.label}</text>
          {:else}
            <line class="later" x1={step.left + 3} x2={step.left + step.width} y1={TOP + HEIGHT / 2} y2={TOP + HEIGHT / 2} />
            <text class="quiet" x={middle} y={TOP + 8} text-anchor="middle">{step.label}</text>
          {/if}
        </g>
      {/each}
      <text class="quiet" x="1" y="84">{clock.time(begin)}{isLong ? ` ${clock.offset(begin)}` : ''}</text>
      <text class="quiet" x={width - 1} y="84" text-anchor="end">{steps.at(-1)!.kind === 'running' ? 'now, ' : ''}{clock.time(begin + length)}{isLong ? '' : ` ${clock.offset(begin)}`}</text>
    </svg>
  {/if}
</figure>
{#if beginsWhenReady}<p class="quiet">Any wait for dependencies or a due time before that is not recorded.</p>{/if}

<style>
  figure { margin: 0; }
  svg { display: block; font-size: 12.5px; font-variant-numeric: tabular-nums; }
  text { fill: var(--text); }
  text.quiet { fill: var(--quiet); }
  .name { font-weight: 600; }
  .waited { fill: light-dark(#eedfb6, #4d431f); }
  .later { stroke: var(--later); stroke-width: 3; stroke-dasharray: 0 7; stroke-linecap: round; }
  .done { fill: var(--drawn-done); }
  .failed, .dead { fill: url(#failed); }
  .cancelled { fill: var(--quiet); }
  .running { fill: var(--drawn-running); }
</style>
