<!-- Key values. With `filter`, a click shows only what has this pair, too. Pairs after `most` are only counted. -->
<script lang="ts">
  import type { KeyValues, Value } from '../lib/api'
  import { pairsText, QUEUE, WAITING } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import { comparison, narrowed, plain, visible } from '../lib/text'

  let { pairs, filter = false, most = Infinity }: { pairs: KeyValues; filter?: boolean; most?: number } = $props()
  const all = $derived(Object.entries(pairs))
  /** Characters that are shown at each end of a long value. Its tooltip has all of them. */
  const END = 80
  /** A table does not make its column wide enough for a longer word. */
  const WORD = 40
</script>

{#snippet pair(key: string, value: Value)}
  {@const letters = [...visible(plain(value))]}
  {@const isLong = letters.length > 2 * END + 1}
  {#if key === WAITING}<i>while it waits</i>
  {:else}{#if key === QUEUE}<i>in queue</i>{:else}<span>{visible(key)}</span>{/if} <bdi title={isLong ? letters.join('') : undefined}>{(isLong ? [...letters.slice(0, END), '…', ...letters.slice(-END)] : letters).join('')}</bdi>{/if}
{/snippet}

<span class="pairs" class:wraps={all.some(([key, value]) => Math.max(key.length, plain(value).length) > WORD)}>
  {#each all.slice(0, most) as [key, value] (key)}
    {#if filter}
      <a href={route.with({ q: narrowed(route.param('q'), comparison(key, value)), page: undefined })}
        title="Show only {comparison(key, value)}">{@render pair(key, value)}</a>
    {:else}
      <b>{@render pair(key, value)}</b>
    {/if}
  {:else}
    <span class="quiet">{filter ? '–' : 'everything'}</span>
  {/each}
  {#if all.length > most}<span class="quiet" title={pairsText(pairs)}>+{all.length - most}</span>{/if}
</span>

<style>
  .pairs { display: inline-flex; flex-wrap: wrap; gap: .3rem; max-width: 100%; }
  a, b {
    border: 1px solid var(--line); border-radius: 6px; padding: 0 .45rem; color: inherit; text-decoration: none;
    font-weight: 500; overflow-wrap: break-word; max-width: min(24em, 100%);
  }
  .wraps :is(a, b) { overflow-wrap: anywhere; min-width: min(12em, 100%); }
  a:hover { border-color: var(--accent); }
  a span, b span, i { color: var(--quiet); font-weight: 400; margin-right: .1rem; }
</style>
