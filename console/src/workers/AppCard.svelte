<!-- One app: its versions and its tasks. -->
<script lang="ts">
  import { deleteApp, MANAGE_APPS, resetApp } from '../actions/apps'
  import type { App } from '../lib/api'
  import type { After } from '../lib/ask.svelte'
  import { duration, many, visible } from '../lib/text'
  import Act from '../parts/Act.svelte'
  import Tasks from './Tasks.svelte'

  let { app, after }: { app: App; after: After } = $props()
</script>

<section class="card" aria-label="App {visible(app.name)}">
  <div class="spread">
    <h2><span class="quiet">App</span> {visible(app.name)}</h2>
    <div class="row">
      <Act needs={MANAGE_APPS} class="help" onclick={() => resetApp(app.name, {}, after)}>Reset operator changes …</Act>
      {#if !app.versions.some(({ workers }) => workers)}<Act needs={MANAGE_APPS} class="help danger" onclick={() => deleteApp(app.name, after)}>Delete …</Act>{/if}
    </div>
  </div>
  <dl>
    <dt>Versions</dt>
    <dd>
      {#each app.versions as { version, workers, in_force, introduced_ago_ms }, index (index)}
        <div>
          <code>{visible(version)}</code> {#if in_force}<span class="pill active">in force</span>{/if}
          <span class="quiet">{workers ? many(workers, 'worker') : 'no workers'}, introduced {duration(introduced_ago_ms)} ago</span>
        </div>
      {/each}
    </dd>
    {#if app.tasks.length}<dt>Tasks</dt><dd><Tasks of={app.tasks} most={12} /></dd>{/if}
  </dl>
</section>

<style>
  h2 { overflow-wrap: anywhere; }
  dd > div + div { margin-top: .2rem; }
</style>
