<!-- Tasks with links to their jobs. Those that run come first, and a long list is folded. -->
<script lang="ts">
  import { route } from '../lib/route.svelte'
  import { comparison, count, visible } from '../lib/text'

  let { of, most }: { of: { queue: string; task: string; running?: number | null }[]; most: number } = $props()
  let isOpen = $state(false)
  const all = $derived(of.toSorted((one, other) => Number(Boolean(other.running)) - Number(Boolean(one.running)) || one.task.localeCompare(other.task)))
  const hasQueues = $derived(of.some(({ queue }) => queue !== of[0]?.queue))
</script>

<span class="tasks">
  {#each isOpen ? all : all.slice(0, most) as { queue, task, running }, index (index)}
    <span>
      <a href={route.to(['queues', queue, 'jobs'], { q: comparison('task', task) })}>{visible(task)}</a>
      {#if hasQueues}<span class="quiet">in {visible(queue)}</span>{/if}
      {#if running}<span class="pill running">{count(running)} running</span>{/if}
    </span>
  {:else}<span class="quiet">none</span>{/each}
  {#if all.length > most}<button class="small" aria-expanded={isOpen} onclick={() => (isOpen = !isOpen)}>{isOpen ? 'Show fewer' : `${count(all.length - most)} more`}</button>{/if}
</span>

<style>
  .tasks { display: inline-flex; flex-wrap: wrap; gap: .2rem 1rem; align-items: baseline; overflow-wrap: anywhere; }
</style>
