<!-- One lock: who has it, and who waits for it. -->
<script lang="ts">
  import { forceRelease } from '../actions/locks'
  import { read, Refusal, type Lock } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { pairsText } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import { count, duration, visible } from '../lib/text'
  import { named } from '../lib/title.svelte'
  import Act from '../parts/Act.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Table from '../parts/Table.svelte'
  import Trouble from '../parts/Trouble.svelte'

  const id = route.path[1]!
  const lock = live(() => (signal) => read<Lock>(`/locks/${encodeURIComponent(id)}`, undefined, signal))
  const isFree = $derived(lock.error instanceof Refusal && lock.error.status === 404)
  named(() => lock.value && pairsText(lock.value.key_values))
</script>

<div class="stack">
  <p class="quiet"><a href={route.to(['locks'])}>Locks</a> / lock</p>
  <div class="spread">
    <h1>{#if lock.value}<Pairs pairs={lock.value.key_values} />{:else}Lock{/if}</h1>
    {#if lock.value && !isFree}<Act needs="locks.force" class="danger" onclick={() => forceRelease(lock.value!, lock.again)}>Take it away …</Act>{/if}
  </div>
  {#if isFree}
    <p>Nobody holds this lock now.</p>
  {:else}
    <Trouble of={lock} />
    {#if lock.value}
      <section class="card">
        <h2>Held by</h2>
        <Table label="Holders">
          <thead><tr><th>Owner</th><th>Mode</th><th>Held for</th><th>Lost, unless renewed within</th><th class="number">Fencing token</th></tr></thead>
          <tbody>
            {#each lock.value.holders as holder (holder.token)}
              <tr><td class="name">{visible(holder.owner ?? 'somebody')}</td><td>{holder.mode}</td><td>{duration(holder.held_for_ms)}</td>
                <td>{duration(holder.expires_in_ms)}</td><td class="number">{holder.token}</td></tr>
            {/each}
          </tbody>
        </Table>
        <p class="quiet note">The fencing token grows with each new holder. A database that remembers the largest one can refuse an old holder.</p>
      </section>
      <section class="card">
        <h2>In line</h2>
        {#if lock.value.waiters.length}
          <Table label="In line">
            <thead><tr><th>Owner</th><th>Mode</th><th>Waits for</th></tr></thead>
            <tbody>
              {#each lock.value.waiters as waiter (waiter.position)}
                <tr><td class="name"><span class="quiet">{waiter.position}.</span> {visible(waiter.owner ?? 'somebody')}</td><td>{waiter.mode}</td><td>{duration(waiter.waiting_for_ms)}</td></tr>
              {/each}
            </tbody>
          </Table>
          {#if lock.value.waiting > lock.value.waiters.length}<p class="quiet">{count(lock.value.waiting)} in all</p>{/if}
        {:else}<p class="quiet">Nobody waits for it.</p>{/if}
      </section>
    {/if}
  {/if}
</div>

<style>
  .note { font-size: .87rem; margin-bottom: 0; }
</style>
