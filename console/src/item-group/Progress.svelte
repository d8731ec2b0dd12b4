<!-- How many members of an item group have ended, and how. A text beside it must have the numbers. -->
<script lang="ts">
  import type { ItemGroup } from '../lib/api'

  let { of }: { of: ItemGroup } = $props()
  const PARTS = ['done', 'failed', 'cancelled', 'pending'] as const
</script>

<div aria-hidden="true">{#each PARTS as part (part)}{#if of[part]}<span class={part} style:flex-grow={of[part]}></span>{/if}{/each}</div>

<style>
  div { display: flex; gap: 1px; height: .5rem; margin: .25rem 0; border-radius: 9px; background: var(--line); overflow: hidden; forced-color-adjust: none; }
  /* One failure among a million is still visible. */
  span { min-width: 4px; }
  .done { background: var(--drawn-done); }
  .failed { background: var(--drawn-bad); }
  .cancelled { background: var(--quiet); }
</style>
