<!-- What the server asks an operator to do. Its texts have commands between backticks. -->
<script lang="ts">
  let { title, texts, kind }: { title: string; texts: string[] | undefined; kind: 'bad' | 'warn' } = $props()
</script>

{#if texts?.length}
  <section class="card" aria-label={title}>
    <h2>{title}</h2>
    <ul>
      {#each texts as text, index (index)}
        <li class={kind}>{#each text.split('`') as part, at (at)}{#if at % 2}<code>{part}</code>{:else}{part}{/if}{/each}</li>
      {/each}
    </ul>
  </section>
{/if}

<style>
  ul { display: grid; gap: .5rem; margin: 0; padding: 0; list-style: none; }
  li { border-radius: 8px; padding: .5rem .9rem; overflow-wrap: anywhere; }
  li::first-letter { text-transform: uppercase; }
  .bad { color: var(--bad); background: var(--bad-back); }
  .warn { color: var(--warn); background: var(--warn-back); }
</style>
