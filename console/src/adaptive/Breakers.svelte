<!-- The open circuit breakers, each with its next probe. Without any, this shows nothing. -->
<script lang="ts">
  import { resetBucket } from '../actions/adaptive'
  import type { Bucket, Page } from '../lib/api'
  import type { After } from '../lib/ask.svelte'
  import { route } from '../lib/route.svelte'
  import { count } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import { breakersText, totalOf } from './adaptive'
  import Adapted from './Adapted.svelte'

  let { of, hasTitle = true, after }: { of: Page<Bucket> | undefined; hasTitle?: boolean; after: After } = $props()
</script>

{#if of?.items.length}
  {@const more = totalOf(of) - of.items.length}
  <section class="card" aria-label="Open circuit breakers">
    {#if hasTitle}<h2 class="bad">{breakersText(of)}</h2>{/if}
    <ul>
      {#each of.items as bucket, index (index)}
        <li>
          <span class="row">
            <a href={route.to(['limits', bucket.rule])}>{bucket.rule_name}</a> <Pairs pairs={bucket.key_values} most={4} />
            {#if bucket.isolated_queue}<span class="quiet">in the isolated queue {bucket.isolated_queue}</span>{/if}
            <span><Adapted of={bucket} /></span>
          </span>
          <Act needs="limits.manage" class="help" onclick={() => resetBucket(bucket, after)}>Reset limit …</Act>
        </li>
      {/each}
    </ul>
    <p class="quiet">{more > 0 ? `And ${count(more)} more. ` : ''}Workers have reported that a service is down. Work waits without using up attempts, and resumes when a probe succeeds.</p>
  </section>
{/if}

<style>
  section { border-left: 4px solid var(--drawn-bad); }
  ul { list-style: none; margin: 0; padding: 0; display: grid; gap: .6rem; }
  li { display: grid; grid-template-columns: minmax(0, 1fr) max-content; gap: .3rem 1rem; align-items: center; overflow-wrap: anywhere; }
  .row { gap: .2rem .6rem; }
  .row :global(.pairs), p { font-size: .87rem; }
  a { font-weight: 650; }
  p { margin: .6rem 0 0; }
  @media (max-width: 40rem) { li { grid-template-columns: minmax(0, 1fr); justify-items: start; } .row { max-width: 100%; } }
</style>
