<!-- Something large of an item, such as its input or a traceback. -->
<script lang="ts">
  import Copy from '../parts/Copy.svelte'
  import Linked from '../parts/Linked.svelte'

  /** `otherwise` is shown if there is no text. */
  let { title, text, otherwise }: { title: string; text: string | undefined; otherwise?: string } = $props()
</script>

<section class="card" aria-label={title}>
  <div class="spread"><h2>{title}</h2>{#if text !== undefined}<div><Copy {text} what="the {title.toLowerCase()}" /></div>{/if}</div>
  {#if text === undefined}
    <p class="quiet">{otherwise}</p>
  {:else}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
    <pre tabindex="0"><Linked {text} /></pre>
  {/if}
</section>

<style>
  pre { max-height: 24rem; overflow: auto; }
  p { margin: 0; }
</style>
