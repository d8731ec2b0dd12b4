<!-- The jobs that no live worker can run. Without any, this shows nothing. -->
<script lang="ts">
  import type { UnservedJobs } from '../lib/api'
  import { route } from '../lib/route.svelte'
  import { comparison, many, visible } from '../lib/text'
  import Sentence from './Sentence.svelte'

  /** With `most`, it lists only the largest groups, and links to the page of workers. */
  let { of, most }: { of: UnservedJobs[]; most?: number } = $props()
  const total = $derived(of.reduce((sum, { jobs }) => sum + jobs, 0))
  const shown = $derived(of.toSorted((one, other) => other.jobs - one.jobs).slice(0, most))
  const jobsOf = ({ queue, task }: UnservedJobs) => route.to(['queues', queue, 'items'], { q: task === undefined ? undefined : comparison('task', task) })
</script>

{#if of.length}
  <section class="card warning" aria-label="Unserved jobs">
    <div class="spread">
      <h2>No live worker can run {many(total, 'job')}</h2>
      {#if most}<a class="button help" href={route.to(['workers'])}>All workers</a>{/if}
    </div>
    <ul>
      {#each shown as group, index (index)}
        <li>
          <span><a href={jobsOf(group)}>{many(group.jobs, 'job')}</a> {#if group.task !== undefined}of <b>{visible(group.task)}</b>{/if} in {visible(group.queue)}</span>
          <span class="quiet"><Sentence text={group.reason} /></span>
        </li>
      {/each}
    </ul>
    {#if of.length > shown.length}<p class="quiet">And {many(of.length - shown.length, 'more group')}.</p>{/if}
  </section>
{/if}

<style>
  ul { list-style: none; margin: 0; padding: 0; display: grid; grid-template-columns: fit-content(45%) minmax(0, 1fr); gap: .35rem 1.5rem; }
  li { display: grid; grid-column: 1 / -1; grid-template-columns: subgrid; overflow-wrap: anywhere; }
  b { font-weight: 600; }
  p { font-size: .87rem; margin: .6rem 0 0; }
  @media (max-width: 40rem) { li > * { grid-column: 1 / -1; } li { row-gap: 0; } }
</style>
