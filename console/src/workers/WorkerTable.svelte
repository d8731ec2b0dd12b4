<!-- The live workers, and how busy they are. -->
<script lang="ts">
  import type { RegisteredWorker } from '../lib/api'
  import { count, duration, visible } from '../lib/text'
  import LimitBar from '../parts/LimitBar.svelte'
  import Table from '../parts/Table.svelte'
  import Tasks from './Tasks.svelte'

  let { workers }: { workers: RegisteredWorker[] } = $props()
</script>

<Table label="Workers">
  <thead><tr><th>Name</th><th>App</th><th>Version</th><th>Busy slots</th><th>Tasks</th><th class="number">Up for</th><th class="number">Last seen</th></tr></thead>
  <tbody>
    {#each workers as worker (worker.id)}
      <tr>
        <td class="name">{visible(worker.name)}</td>
        <td><span class="text">{visible(worker.app)}</span></td>
        <td><code class="text">{visible(worker.version)}</code> {#if !worker.in_force}<span class="pill warn" title="It runs jobs, but the limits and schedules of a newer version apply">not in force</span>{/if}</td>
        <td><span class="slots"><LimitBar used={worker.busy} limit={worker.slots} isInTheWay={false} /></span></td>
        <td><Tasks of={worker.tasks} most={3} /></td>
        <td class="number">{duration(worker.age_ms)}</td>
        <td class="number">{count(Math.floor(worker.seen_ago_ms / 1000))}&nbsp;s ago</td>
      </tr>
    {/each}
  </tbody>
</Table>

<style>
  .name { font-weight: 550; }
  .text { display: inline-block; width: max-content; max-width: 11rem; overflow-wrap: anywhere; vertical-align: top; }
  code.text { vertical-align: baseline; }
  .slots { display: inline-grid; grid-template-columns: 3rem max-content; gap: .6rem; margin-right: .5rem; }
</style>
