<!-- Says once on each page that the server does not answer, and how old the data are. -->
<script lang="ts">
  import { clock } from '../lib/clock.svelte'
  import { connection } from '../lib/connection.svelte'
</script>

<div role="status">
  {#if connection.isLost}<p>The server is not responding. This data is from {clock.time(connection.answered)} {clock.offset()}. Retrying …</p>{/if}
</div>

<style>
  p { color: var(--bad); background: var(--bad-back); margin: 0; padding: .5rem clamp(1rem, 4vw, 2.5rem); text-align: center; }
</style>
