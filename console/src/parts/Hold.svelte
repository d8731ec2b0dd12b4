<!-- Holds all lists still, so that nothing moves while somebody reads. -->
<script lang="ts">
  import { clock } from '../lib/clock.svelte'
  import { held } from '../lib/live.svelte'
</script>

<button class:held={held.since} aria-pressed={held.since !== 0} onclick={() => held.toggle()}
  title={held.since ? 'All lists are frozen. Press to see new data.' : 'Stop live updates of all lists'}>
  <svg viewBox="0 0 12 12" aria-hidden="true">
    {#if held.since}<path d="M2.500 1.500v9l8-4.500z" />{:else}<path d="M2.500 1.500h2.500v9h-2.500zM7 1.500h2.500v9h-2.500z" />{/if}
  </svg>
  <span>{held.since ? `Frozen at ${clock.time(held.since)}` : 'Freeze'}</span>
</button>

<style>
  button { display: inline-flex; gap: .45rem; align-items: center; font-weight: 400; border-color: transparent; padding: .3rem .5rem; white-space: nowrap; font-variant-numeric: tabular-nums; }
  svg { width: .75rem; fill: var(--quiet); }
  .held { color: var(--warn); background: var(--warn-back); }
  .held svg { fill: currentColor; }
  @media (max-width: 80rem) {
    button:not(.held) span { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); }
  }
</style>
