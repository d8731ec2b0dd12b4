<!-- Says what Willow is, until the user closes it. -->
<script lang="ts">
  import { route } from '../lib/route.svelte'

  const PLACE = 'willow-knows'
  let isShown = $state(!localStorage.getItem(PLACE))

  function close() {
    localStorage.setItem(PLACE, 'yes')
    isShown = false
  }
</script>

{#if isShown}
  <aside aria-label="What Willow is">
    <p><strong>Willow coordinates your programs.</strong> A <a href={route.to(['locks'])}>lock</a> allows one deployment at a time,
      a <a href={route.to(['limits'])}>limit</a> protects a database or a GPU from overload, and a <a href={route.to(['queues'])}>queue</a> delivers items (jobs) only when the limits allow.</p>
    <button class="small" onclick={close}>Close</button>
  </aside>
{/if}

<style>
  aside { display: flex; gap: 1rem; align-items: start; justify-content: space-between; background: var(--accent-back); border-radius: 12px; padding: .7rem 1.25rem; }
  p { margin: 0; }
  @media (max-width: 40rem) { aside { font-size: .87rem; padding: .7rem .9rem; gap: .5rem; } }
</style>
