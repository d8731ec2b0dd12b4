<!-- How many there are, and the way to the next page. -->
<script lang="ts">
  import type { Page } from '../lib/api'
  import { route } from '../lib/route.svelte'
  import { many } from '../lib/text'

  let { of, one, more, order }: { of: Page<unknown> | undefined; one: string; more?: string; order?: string | undefined } = $props()
</script>

{#if of && (of.items.length || of.restricted || of.next_page_token || route.param('page'))}
  <nav class="spread quiet" aria-label="Pages">
    <span>
      {#if of.count}<span>{of.count.exact ? '' : 'about '}{many(of.count.total, one, more)}</span>{order && of.items.length > 1 ? `, ${order}` : ''}{/if}
      {#if of.restricted}(there may be others that you do not have permission to see){/if}
    </span>
    <span class="row">
      {#if route.param('page')}<a href={route.with({ page: undefined })}>First page</a>{/if}
      {#if of.next_page_token}<a href={route.with({ page: of.next_page_token })}>Next page</a>{/if}
    </span>
  </nav>
{/if}
