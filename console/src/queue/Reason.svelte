<!-- Why an item waits, in a few words. Each answer costs a call, so only rows in sight ask, and a channel asks once for all its items. -->
<script lang="ts" module>
  import { read, type ChannelExplanation } from '../lib/api'
  import { route } from '../lib/route.svelte'
  import { pathOf } from '../lib/text'

  /** How long an answer is good, in ms. */
  const GOOD_FOR = 15_000
  const answers = new Map<string, Promise<ChannelExplanation>>()

  function explain(queue: string, channel: string): Promise<ChannelExplanation> {
    const path = `${pathOf(queue)}/channels/${channel}/explain`
    const name = `${route.space} ${path}`
    if (!answers.has(name)) {
      answers.set(name, read(path))
      setTimeout(() => answers.delete(name), GOOD_FOR)
    }
    return answers.get(name)!
  }
</script>

<script lang="ts">
  import { isBreakerOpen } from '../adaptive/adaptive'
  import { live } from '../lib/live.svelte'
  import { duration, taintText, visible } from '../lib/text'

  let { queue, channel, href }: { queue: string; channel: string; href: string } = $props()
  let isInSight = $state(false)
  let known = $state.raw<ChannelExplanation>()
  // The row is read anew again and again. Its channel stays the same, and then nothing begins anew.
  const which = $derived(channel)
  live(() => {
    const [of, isWanted] = [which, isInSight]
    return async () => {
      if (isWanted) known = await explain(queue, of)
    }
  })

  function watch(element: Element) {
    const sight = new IntersectionObserver((changes) => (isInSight = changes.at(-1)!.isIntersecting))
    sight.observe(element)
    return () => sight.disconnect()
  }

  type Reason = ChannelExplanation['reasons'][number]
  function inWords(reason: Reason): string | undefined {
    if (reason.reason === 'limited') {
      const broken = reason.denied_by.find(isBreakerOpen)
      if (broken) return `the open breaker of ${broken.rule_name}`
      // The amount is left out, because it is that of the first item of the channel.
      const { unit, paced, rule_name = '' } = reason.denied_by[0] ?? {}
      if (paced) return `the pace of limit ${rule_name}`
      return `${unit ? `${unit} of ` : ''}limit ${rule_name}`
    }
    if (reason.reason === 'paused' && known?.pause_ends_in_ms) return `a pause that ends within ${duration(known.pause_ends_in_ms)}`
    if (reason.reason === 'tainted') return `taint ${reason.taints.map(taintText).join(', ')}`
    if (reason.reason === 'no_consumer_matches' && known?.unserved) return 'a worker that runs its task'
    const words: Partial<Record<Reason['reason'], string>> = { paused: 'a pause', no_consumer_matches: 'a free worker', after: 'its dependencies', in_flight: 'an earlier item', not_due: 'an earlier item' }
    return words[reason.reason]
  }
  const cause = $derived.by(() => {
    // A worker would not help while anything else is in the way.
    const reasons = known?.reasons.toSorted((one, other) => Number(one.reason === 'no_consumer_matches') - Number(other.reason === 'no_consumer_matches'))
    return reasons?.map(inWords).find(Boolean) ?? (known?.eligible ? 'its turn' : undefined)
  })
</script>

<a {href} {@attach watch}>{cause ? `waits for ${visible(cause)}` : 'why not running?'}</a>
