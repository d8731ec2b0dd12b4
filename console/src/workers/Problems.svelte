<!-- Where the state of the server differs from what apps declare. Without any problem, this shows nothing. -->
<script lang="ts">
  import type { DeclarationProblem } from '../lib/api'
  import { route } from '../lib/route.svelte'
  import { count, many } from '../lib/text'
  import Sentence from './Sentence.svelte'

  /** With `most`, it lists only the first problems, and links to the page of workers. */
  let { of, most }: { of: DeclarationProblem[]; most?: number } = $props()
  const isSerious = ({ kind }: DeclarationProblem) => kind !== 'overridden' && kind !== 'undeclared'
  const shown = $derived(of.toSorted((one, other) => Number(isSerious(other)) - Number(isSerious(one))).slice(0, most))
</script>

{#if of.length}
  <section class="card" class:warning={of.some(isSerious)} aria-label="Problems of declarations">
    <div class="spread">
      <h2>{many(of.length, 'difference')} from what the apps declare</h2>
      {#if most}<a class="button help" href={route.to(['workers'])}>All apps</a>{/if}
    </div>
    <ul>
      {#each shown as problem, index (index)}
        <li><span class="pill" class:warn={isSerious(problem)}>{problem.kind}</span> <span><Sentence text={problem.detail} /></span></li>
      {/each}
    </ul>
    {#if of.length > shown.length}<p class="quiet">And {count(of.length - shown.length)} more.</p>{/if}
  </section>
{/if}

<style>
  ul { list-style: none; margin: 0; padding: 0; display: grid; grid-template-columns: max-content minmax(0, 1fr); gap: .5rem 1rem; }
  li { display: grid; grid-column: 1 / -1; grid-template-columns: subgrid; align-items: baseline; justify-items: start; overflow-wrap: anywhere; }
  p { font-size: .87rem; margin: .6rem 0 0; }
  @media (max-width: 40rem) { li { display: block; } }
</style>
