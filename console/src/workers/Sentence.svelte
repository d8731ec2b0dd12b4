<!-- A sentence of the server. What it puts in backticks, such as a command, is shown as code. -->
<script lang="ts">
  import { sentence, visible } from '../lib/text'

  let { text }: { text: string } = $props()
  const parts = $derived(visible(sentence(text)).split(/`([^`]+)`/))
</script>

{#each parts as part, index (index)}{#if index % 2}<code>{part}</code>{:else}{part}{/if}{/each}
