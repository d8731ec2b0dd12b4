<!-- Who has had one lock or any lock: lately, or in the minute that the address names. -->
<script lang="ts">
  import { read, type Page, type PastHolder } from '../lib/api'
  import { clock, shiftOf } from '../lib/clock.svelte'
  import { live } from '../lib/live.svelte'
  import { route } from '../lib/route.svelte'
  import { duration, visible } from '../lib/text'
  import Pairs from './Pairs.svelte'
  import Table from './Table.svelte'
  import Time from './Time.svelte'
  import Trouble from './Trouble.svelte'

  /** Without the id of a lock, this is about all locks. */
  let { lock }: { lock?: string } = $props()
  const MINUTE = 60_000
  const PAUSE = 10_000
  const ENDS: Record<PastHolder['end'], [text: string, kind: string]> = { held: ['still held', 'running'], released: ['released', 'done'], expired: ['expired', 'failed'], forced: ['force-released', 'warn'] }

  /** In ms since 1970. */
  const at = $derived(Date.parse(route.param('at')) || undefined)
  const found = live(() => {
    const from = at
    const which = lock ? { and: [{ where: { _willow_lock: { eq: lock } } }] } : {}
    return async (signal) => {
      const query = (more: object) => read<Page<PastHolder>>('/locks/history/query', { ...which, ...more }, signal)
      const ago = from === undefined ? undefined : Date.now() - from
      const where = ago === undefined ? undefined : { _willow_began_ago_ms: { gte: Math.max(0, ago - MINUTE) }, _willow_ended_ago_ms: { lte: ago } }
      const page = ago !== undefined && ago < 0 ? { items: [] } : await query({ where, limit: lock || where ? 100 : 10 })
      const now = Date.now()
      const [oldest] = where && !page.items.length ? (await query({ order_by: [{ key: '_willow_began_ago_ms', direction: 'desc' }], limit: 1 })).items : []
      return { page: page as Page<PastHolder>, now, since: oldest && now - oldest.began_ago_ms }
    }
  }, PAUSE)

  /** The field has no zone, so its text is the time in the chosen one. */
  const opened = Date.now()
  const written = $derived(new Date((at ?? opened) + shiftOf(at ?? opened, clock.zone)).toISOString().slice(0, 16))
  function choose(text: string) {
    const asUtc = Date.parse(`${text}Z`)
    const chosen = asUtc && asUtc - shiftOf(asUtc - shiftOf(asUtc, clock.zone), clock.zone)
    location.hash = route.with({ at: chosen ? `${new Date(chosen).toISOString().slice(0, 16)}Z` : undefined })
  }
  let field: HTMLInputElement
</script>

<section class="card" aria-label="Past holders">
  <div class="spread">
    <h2>Who held {lock ? 'it' : 'a lock'} {at === undefined ? 'recently' : `at ${clock.time(at, 'minute')}`}?</h2>
    <form class="row" onsubmit={(event) => (event.preventDefault(), choose(field.value))}>
      <label class="quiet">At this time <input type="datetime-local" max="9999-12-31T23:59" value={written} bind:this={field} required /></label>
      <button class="help">Show</button>
      {#if at !== undefined}<a href={route.with({ at: undefined })}>Any time</a>{/if}
    </form>
  </div>
  <Trouble of={found} />
  {#if found.value}
    {@const { page, now, since } = found.value}
    {#if page.items.length}
      <Table label="Holder history">
        <thead><tr>{#if !lock}<th>Lock</th><th>Key values</th>{/if}<th>Owner</th><th>From ({clock.offset()})</th><th>To</th><th class="number">Held for</th><th>End</th><th class="number">Fencing token</th></tr></thead>
        <tbody>
          {#each page.items as holder (`${holder.lock} ${holder.token}`)}
            {@const [end, kind] = ENDS[holder.end]}
            <tr>
              {#if !lock}
                <td><a href={route.to(['locks', holder.lock], { at: route.param('at') })}><code>{holder.lock.slice(0, 8)}</code></a></td>
                <td><Pairs pairs={holder.key_values} most={4} /></td>
              {/if}
              <td class="name">{visible(holder.owner ?? 'unnamed client')}{#if holder.mode !== 'exclusive'}{' '}<span class="quiet">({holder.mode})</span>{/if}</td>
              <td><Time at={now - holder.began_ago_ms} isBare /></td>
              <td class:none={holder.end === 'held'}>{#if holder.end === 'held'}now{:else}<Time at={now - holder.ended_ago_ms} isBare />{/if}</td>
              <td class="number">{duration(holder.held_for_ms)}</td>
              <td><span class="pill {kind}">{end}</span></td>
              <td class="number">{holder.token}</td>
            </tr>
          {/each}
        </tbody>
      </Table>
      {#if page.next_page_token}<p class="quiet">These are the latest {page.items.length}. Choose a {at === undefined ? 'time' : 'lock'} to see others.</p>{/if}
    {:else}
      <p class="quiet">No holder is recorded.{#if since}{' '}The oldest recorded grant started at <Time at={since} />.{/if}</p>
    {/if}
    {#if page.restricted}<p class="quiet">There may be others that you do not have permission to see.</p>{/if}
  {/if}
</section>

<style>
  form { font-size: .87rem; }
  input { padding: .2rem .5rem; color: var(--text); }
  p { margin-bottom: 0; }
</style>
