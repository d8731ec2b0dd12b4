<!-- The items that a queue gets again and again. -->
<script lang="ts">
  import { MANAGE_APPS, resetApp } from '../actions/apps'
  import { changeSchedule, createSchedule, cronInWords, deleteSchedule, pauseSchedule, runSchedule } from '../actions/schedules'
  import { read, type Page, type Schedule } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { route } from '../lib/route.svelte'
  import { pathOf } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Pages from '../parts/Pages.svelte'
  import Pairs from '../parts/Pairs.svelte'
  import Table from '../parts/Table.svelte'
  import Time from '../parts/Time.svelte'
  import Trouble from '../parts/Trouble.svelte'
  import Owner from '../workers/Owner.svelte'

  let { queue }: { queue: string } = $props()
  const schedules = live(() => {
    const page_token = route.param('page') || undefined
    return (signal) => read<Page<Schedule>>(`${pathOf(queue)}/schedules/query`, { count: true, limit: 50, page_token }, signal)
  }, 10_000)
  const inWords = ({ cron, time_zone }: Pick<Schedule, 'cron' | 'time_zone'>) => (cron.length ? `“${[...cron.map((one) => cronInWords(one) ?? one), time_zone].join(', ')}”` : undefined)
</script>

<section class="card stack">
  <div class="spread">
    <p class="lead">{schedules.value?.items.length === 0 ? 'There are no schedules yet. ' : ''}A schedule enqueues a recurring item, like a cron job.</p>
    <Act needs="queues.manage" {queue} onclick={() => createSchedule(queue, schedules.value?.items ?? [], schedules.again)}>New schedule …</Act>
  </div>
  <Trouble of={schedules} />
  {#if schedules.value?.items.length}
    <Table label="Schedules">
      <thead><tr><th style:min-width="10rem">Key values</th><th>When</th><th>Next</th><th>Last</th><th><span class="unseen">Actions</span></th></tr></thead>
      <tbody>
        {#each schedules.value.items as schedule (schedule.channel)}
          <tr>
            <td><Pairs pairs={schedule.key_values} /></td>
            <td class="bare">
              {#each schedule.cron as cron, index (index)}{#if cronInWords(cron)}<span title={cron}>{cronInWords(cron)}</span>{:else}<code>{cron}</code>{/if},{' '}{/each}
              <span class="quiet">{schedule.time_zone}</span>
              {#if schedule.if_overlapping === 'skip'}<span class="pill" title="A run is skipped while the previous one waits or runs">no overlap</span>{/if}
              {#if schedule.declared}
                {@const { declared } = schedule}
                <div>
                  <small><Owner of={declared} value={inWords(declared)} /></small>
                  {#if declared.overridden}<Act needs={MANAGE_APPS} onclick={() => resetApp(declared.app, { queue }, schedules.again)}>Reset …</Act>{/if}
                </div>
              {/if}
            </td>
            <td>{#if schedule.paused}<span class="pill paused">paused</span>{:else if schedule.next_at}<Time at={Date.parse(schedule.next_at)} precision="minute" />{:else}never again{/if}</td>
            <td class:none={!schedule.last}>
              {#if !schedule.last}–
              {:else}<Time at={Date.parse(schedule.last.was_due_at)} precision="minute" />{#if schedule.last.not_added}{' '}<span class="bad">not added: {schedule.last.not_added}</span>
                {:else if schedule.last.item}{' '}<a href={route.to(['queues', queue, 'item', schedule.last.item])}>its item</a>{/if}
              {/if}
            </td>
            <td><div class="actions">
              <Act needs="queues.manage" {queue} onclick={() => runSchedule(queue, schedule, schedules.again)}>Add now …</Act>
              <Act needs="queues.manage" {queue} onclick={() => pauseSchedule(queue, schedule, schedules.again)}>{schedule.paused ? 'Resume' : 'Pause'} …</Act>
              <Act needs="queues.manage" {queue} onclick={() => changeSchedule(queue, schedule, schedules.again)}>Change …</Act>
              <Act needs="queues.manage" {queue} class="danger" onclick={() => deleteSchedule(queue, schedule, schedules.again)}>Delete …</Act>
            </div></td>
          </tr>
        {/each}
      </tbody>
    </Table>
    <Pages of={schedules.value} one="schedule" />
  {/if}
</section>

<style>
  @media (max-width: 70rem) { .actions { flex-wrap: wrap; justify-content: start; gap: .35rem; } }
</style>
