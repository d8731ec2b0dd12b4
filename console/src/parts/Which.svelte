<!-- Which channels a query selects. -->
<script lang="ts">
  import { stringify } from 'lossless-json'
  import type { Query } from '../lib/api'
  import { keyValuesOf, visible } from '../lib/text'
  import Pairs from './Pairs.svelte'

  let { query }: { query: Query | undefined } = $props()
  const pairs = $derived(query && keyValuesOf(query as Record<string, unknown>))
</script>

{#if !query}the whole queue{:else if pairs}<Pairs {pairs} />{:else}all that match <code>{visible(stringify(query) ?? '')}</code>{/if}
