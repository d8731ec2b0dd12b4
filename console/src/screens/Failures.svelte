<!-- What failed, in all queues: the reasons, and what was given up. -->
<script lang="ts">
  import { purgeFailures, redrive } from '../actions/items'
  import { read, type Page, type Queue } from '../lib/api'
  import { groupsOf, type Group } from '../lib/groups'
  import { live } from '../lib/live.svelte'
  import { reasonText } from '../lib/results'
  import { route } from '../lib/route.svelte'
  import { comparison, count, pathOf, plain } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Table from '../parts/Table.svelte'
  import Trouble from '../parts/Trouble.svelte'

  /** The reasons of more queues would cost a call for each of them. */
  const QUEUES = 20
  /** The time between two reads, in ms. Each one counts the history of all these queues. */
  const PAUSE = 20_000
  const REASON = '_willow_reason'

  interface Failed {
    queue: Queue
    /** What failed lately, also if it is tried again. */
    attempts: Group[]
    /** Why items were given up. */
    dead: Group[]
  }

  const failures = live(() => async (signal) => {
    const order = [{ key: '_willow_dead_letters', direction: 'desc' }]
    const { items } = await read<Page<Queue>>('/queues/query', { limit: QUEUES, order_by: order }, signal)
    const found = await Promise.all(
      items.map(async (queue): Promise<Failed> => {
        const path = pathOf(queue.name)
        const [attempts, dead] = await Promise.all([
          groupsOf(`${path}/history`, '@result in ["failed", "dead"]', REASON, signal),
          queue.dead_letters ? groupsOf(`${path}/dead-letters`, '', REASON, signal) : [],
        ])
        return { queue, attempts, dead }
      }),
    )
    return found.filter(({ queue, attempts }) => queue.dead_letters || attempts.length)
  }, PAUSE)
  const to = (queue: Queue, tab: string, value: Group['value']) => route.to(['queues', queue.name, tab], { q: comparison('@reason', value) })
</script>

{#snippet groups(queue: Queue, tab: string, all: Group[])}
  {#each all.slice(0, 5) as group, index (index)}
    <div class="group"><span class="quiet">{count(group.count)} ×</span> <a href={to(queue, tab, group.value)}>{reasonText(plain(group.value))}</a></div>
  {:else}<span class="quiet">–</span>{/each}
{/snippet}

<div class="stack">
  <div>
    <h1>Failures</h1>
    <p class="quiet">An item whose attempt has <b>failed</b> is retried. After its last attempt, it is <b>dead-lettered</b>, and stays until you retry or delete it.</p>
  </div>
  <Trouble of={failures} />
  {#if failures.value?.length}
    <section class="card">
      <Table label="Failures by queue">
        <thead><tr><th>Queue</th><th>Failed attempts in its history</th><th>Dead letters</th><th><span class="unseen">Actions</span></th></tr></thead>
        <tbody>
          {#each failures.value as { queue, attempts, dead } (queue.id)}
            <tr>
              <td class="name"><a href={route.to(['queues', queue.name, 'given-up'])}>{queue.name}</a></td>
              <td class="long">{@render groups(queue, 'history', attempts)}</td>
              <td class="long">{@render groups(queue, 'given-up', dead)}</td>
              <td class="bare">
                {#if queue.dead_letters}
                  <div class="actions">
                    <Act needs="queues.manage" queue={queue.name} onclick={() => redrive(queue.name, '', failures.again)}>Retry {count(queue.dead_letters)} …</Act>
                    <Act needs="queues.manage" queue={queue.name} class="danger" onclick={() => purgeFailures(queue.name, '', failures.again)}>Delete {count(queue.dead_letters)} …</Act>
                  </div>
                {/if}
              </td>
            </tr>
          {/each}
        </tbody>
      </Table>
    </section>
  {:else if failures.value}
    <p class="quiet">No queue has a failure in its history, and there are no dead letters.</p>
  {/if}
</div>

<style>
  @media (max-width: 48rem) { .actions { margin-top: .4rem; } }
  p { margin: .35rem 0 0; }
  .group { display: flex; gap: .5rem; }
  .group span { min-width: 2.4rem; text-align: right; white-space: nowrap; }
</style>
