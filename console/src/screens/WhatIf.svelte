<!-- The past again, with another limit, other workers or another share. Nothing is changed. -->
<script lang="ts">
  import { allowed, changeLimit } from '../actions/limits'
  import Waits from '../forecast/Waits.svelte'
  import { read, type Page, type Queue, type WhatIfReply } from '../lib/api'
  import type { Field as Asked } from '../lib/ask.svelte'
  import { live } from '../lib/live.svelte'
  import { inWords, QUEUE } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import { sentence } from '../lib/text'
  import { named } from '../lib/title.svelte'
  import { INPUTS, limitNow, oneMore, questionOf, subjectOf, type Inputs } from '../lib/what-if'
  import Act from '../parts/Act.svelte'
  import Command from '../parts/Command.svelte'
  import Field from '../parts/Field.svelte'
  import Trouble from '../parts/Trouble.svelte'

  /** A play costs the server much, so it is repeated only when the user asks, in ms. */
  const SELDOM = 3_600_000
  const given = $derived(Object.fromEntries(INPUTS.map((name) => [name, route.param(name)])) as Inputs)
  const { rule, override } = $derived(given)
  const about = live(() => {
    const [of, part] = [rule, override]
    return async (signal) => (of ? subjectOf(of, part, signal) : null)
  }, SELDOM)
  const subject = $derived(about.value ?? undefined)
  const queues = live(() => async (signal) => (await read<Page<Queue>>('/queues/query', { limit: 1000 }, signal)).items.map(({ name }) => name).sort(), SELDOM)

  const played = live(() => {
    const [inputs, of] = [given, about.value]
    return async (signal) => {
      if (of === undefined) return undefined
      const question = questionOf(inputs, of ?? undefined)
      return { question, inputs, reply: await read<WhatIfReply>('/what-if', question.request, signal) }
    }
  }, SELDOM)
  /** The answer to an earlier question is never shown below a later one. */
  const answer = $derived(!played.error && played.value?.inputs === given ? played.value : undefined)

  let inputs = $state({} as Inputs)
  $effect.pre(() => {
    const { change, limit, add, guarantee } = given
    inputs = { ...given, change: rule ? change || 'limit' : 'workers', limit: limit || (subject ? oneMore(subject) : ''), add: add || '1', guarantee: guarantee || '1' }
  })
  const names = $derived([...new Set([...(queues.value ?? []), ...(given.queue ? [given.queue] : [])])])
  const OF_CHANGE: Record<string, [keyof Inputs, Asked][]> = {
    limit: [['limit', { label: 'Limit' }]],
    workers: [['add', { label: 'More workers', help: '-1 is one fewer' }]],
    share: [['for', { label: 'For', example: 'team=search' }], ['guarantee', { label: 'Guaranteed' }]],
  }
  const fields = $derived<[keyof Inputs, Asked][]>([
    ...(rule ? [['change', { label: 'Change', choices: [['limit', 'the limit'], ['workers', 'the workers'], ['share', 'a share']] }] as [keyof Inputs, Asked]] : []),
    ...(OF_CHANGE[inputs.change] ?? []),
    ['queue', { label: 'Queue', isOptional: inputs.change !== 'workers', choices: [['', inputs.change === 'workers' ? 'choose one' : 'all'], ...names.map((name): [string, string] => [name, name])] }],
    ['since', { label: 'For the last', example: 'all, or 24h', isOptional: true }],
    ['by', { label: 'Group by', example: 'a key', isOptional: true }],
  ])
  $effect(() => {
    const queue = subject?.rule.key_values[QUEUE]
    if (inputs.change === 'workers' && !inputs.queue && typeof queue === 'string') inputs.queue = queue
  })

  function play(event: SubmitEvent) {
    event.preventDefault()
    const address = route.to(['what-if'], { rule, override, ...Object.fromEntries(fields.map(([name]) => [name, inputs[name].trim()])) })
    if (address === location.hash) played.again()
    else location.hash = address
  }
  named(() => 'What if')
</script>

<div class="stack">
  <p class="quiet">
    {#if subject}<a href={route.to(['limits', subject.rule.id])}>{subject.rule.name}</a>{:else if given.queue}<a href={route.to(['queues', given.queue])}>{given.queue}</a>{/if} / what if
  </p>
  <h1>What would it have changed?</h1>
  <form class="card" onsubmit={play}>
    <p class="lead">
      {#if subject}Now, {subject.override ? `the override ${subject.override.name}` : 'the rule'} allows <b>{allowed(limitNow(subject), subject.rule)}</b> for {inWords((subject.override ?? subject.rule).key_values)}.{/if}
      This simulates the history with the change. Nothing is modified.
    </p>
    <div class="fields">
      {#each fields as [name, field] (name)}<Field of={{ ...field, isShort: true }} bind:value={inputs[name]} />{/each}
      <button class="main">Simulate</button>
    </div>
  </form>
  {#if about.error}<Trouble of={about} />
  {:else if played.error}<p class="card" role="status"><b>This cannot be simulated.</b> {sentence(played.error.message)}</p>
  {:else if answer}
    {@const { question, reply } = answer}
    {@const limit = question.request.limits?.[0]?.limit}
    <Waits {reply} change={question.inWords}>
      {#if subject && limit !== undefined && limit !== limitNow(subject)}
        <Act needs="limits.manage" class="help" onclick={() => changeLimit(subject.rule, () => (location.hash = route.to(['limits', subject.rule.id])), subject.override, limit)}>Set this limit …</Act>
      {/if}
    </Waits>
    <section class="card">
      <h2>Limitations of this simulation</h2>
      <ul>{#each reply.gaps as { reason, detail } (reason)}<li>{sentence(detail)}</li>{/each}</ul>
      <small class="quiet">Equivalent command</small>
      <Command text={question.command} />
    </section>
  {:else}<Trouble of={{}} />{/if}
</div>

<style>
  .lead { overflow-wrap: anywhere; }
  .lead b { color: var(--text); }
  .fields { display: grid; grid-template-columns: repeat(auto-fit, minmax(9rem, 1fr)); gap: .75rem; align-items: start; margin-top: .9rem; }
  .fields :global(:is(input, select)), button { height: 2.4rem; }
  button { margin-top: 1.58rem; }
  ul { margin: 0 0 .75rem; padding-left: 1.2rem; }
</style>
