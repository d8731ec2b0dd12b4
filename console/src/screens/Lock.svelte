<!-- One lock: who has it and why, who waits for it, and who had it. -->
<script lang="ts">
  import { forceRelease } from '../actions/locks'
  import Chain from '../chain/Chain.svelte'
  import { read, Refusal, type Chain as Links, type KeyValues, type Lock, type Page, type PastHolder } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { pairsText } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import { count, duration, visible } from '../lib/text'
  import { named } from '../lib/title.svelte'
  import Act from '../parts/Act.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import PastHolders from '../parts/PastHolders.svelte'
  import Table from '../parts/Table.svelte'
  import Trouble from '../parts/Trouble.svelte'

  const id = route.path[1]!
  const path = `/locks/${encodeURIComponent(id)}`
  const lock = live(() => async (signal) => {
    const [lock, chain] = await Promise.all([read<Lock>(path, undefined, signal), read<Links>(`${path}/chain`, undefined, signal)])
    return { ...lock, chain }
  })
  const isFree = $derived(lock.error instanceof Refusal && lock.error.status === 404)
  /** They never change. Of a lock that nobody has, only the history knows them. */
  let pairs = $state.raw<KeyValues>()
  $effect(() => {
    pairs ??= lock.value?.key_values
    if (!pairs && isFree) remembered().then((found) => (pairs ??= found), () => {})
  })

  async function remembered(): Promise<KeyValues | undefined> {
    return (await read<Page<PastHolder>>('/locks/history/query', { where: { _willow_lock: { eq: id } }, limit: 1 })).items[0]?.key_values
  }
  named(() => pairs && pairsText(pairs))
</script>

<div class="stack">
  <p class="quiet"><a href={route.to(['locks'])}>Locks</a> / lock</p>
  <div class="spread">
    <h1>{#if pairs}<Pairs {pairs} />{:else}Lock{/if}</h1>
    {#if lock.value && !isFree}<Act needs="locks.force" class="danger" onclick={() => forceRelease(lock.value!, lock.again)}>Force release …</Act>{/if}
  </div>
  {#if isFree}
    <p>This lock is not held.</p>
  {:else}
    <Trouble of={lock} />
    {#if lock.value}
      <section class="card"><h2>Why is it not released?</h2><Chain chain={lock.value.chain} after={lock.again} /></section>
      <section class="card">
        <h2>Held by</h2>
        <Table label="Holders" isSlim>
          <thead><tr><th>Owner</th><th>Mode</th><th>Held for</th><th>Lease expires in</th><th class="number">Fencing token</th></tr></thead>
          <tbody>
            {#each lock.value.holders as holder (holder.token)}
              <tr><td class="name">{visible(holder.owner ?? 'unnamed client')}</td><td>{holder.mode}</td><td>{duration(holder.held_for_ms)}</td>
                <td>{duration(holder.expires_in_ms)}</td><td class="number">{holder.token}</td></tr>
            {/each}
          </tbody>
        </Table>
        <p class="quiet note">The fencing token increases with each new holder. A database that stores the highest token can reject a stale holder.</p>
      </section>
      <section class="card">
        <h2>Waiters</h2>
        {#if lock.value.waiters.length}
          <Table label="Waiters" isSlim>
            <thead><tr><th>Owner</th><th>Mode</th><th>Waiting for</th></tr></thead>
            <tbody>
              {#each lock.value.waiters as waiter (waiter.position)}
                <tr><td class="name"><span class="quiet">{waiter.position}.</span> {visible(waiter.owner ?? 'unnamed client')}</td><td>{waiter.mode}</td><td>{duration(waiter.waiting_for_ms)}</td></tr>
              {/each}
            </tbody>
          </Table>
          {#if lock.value.waiting > lock.value.waiters.length}<p class="quiet">{count(lock.value.waiting)} in all</p>{/if}
        {:else}<p class="quiet">There are no waiters.</p>{/if}
      </section>
    {/if}
  {/if}
  {#if pairs}<PastHolders lock={id} />{/if}
</div>

<style>
  .note { font-size: .87rem; margin-bottom: 0; }
</style>
