<!-- Whether a Raft group can commit, and how many of its replicas are live. -->
<script lang="ts">
  let { of }: { of: { availability?: string | undefined; live_replicas?: number | undefined; replicas?: number | undefined } } = $props()
</script>

<td class:none={!of.availability}>{#if of.availability}<span class="pill {of.availability}">{of.availability}</span>{:else}–{/if}</td>
<td class="number replicas" class:none={of.replicas === undefined}>{of.replicas === undefined ? '–' : `${of.live_replicas} of ${of.replicas}`}</td>

<style>
  .replicas { white-space: nowrap; }
</style>
