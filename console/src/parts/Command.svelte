<!-- A command that the user can copy. It is for the space that is shown. -->
<script lang="ts">
  import { route } from '../lib/route.svelte'
  import { word } from '../lib/shell'
  import Copy from './Copy.svelte'

  let { text, what = 'the command' }: { text: string; what?: string } = $props()
  const OF_SPACE = /^willow (?!access |cluster |space )/gm
  /** A word with at most so many letters stays in one line, also if it has a hyphen. */
  const SHORT = 22
  const whole = $derived(route.space ? text.replace(OF_SPACE, () => `willow --space ${word(route.space)} `) : text)
</script>

<div><pre>{#each whole.split(/(\s+)/) as part, index (index)}{#if index % 2 || part.length > SHORT}{part}{:else}<span>{part}</span>{/if}{/each}</pre><Copy text={whole} {what} /></div>

<style>
  div { display: flex; gap: .75rem; align-items: start; justify-content: space-between; background: var(--page); border-radius: 8px; padding: .55rem .6rem .55rem .9rem; }
  pre { min-width: 0; }
  span { white-space: nowrap; }
</style>
