<!-- The app that declares a rule, if there is one. -->
<script lang="ts">
  import { allowed } from '../actions/limits'
  import type { Rule } from '../lib/api'
  import Owner from './Owner.svelte'

  let { rule }: { rule: Rule } = $props()
</script>

{#if rule.declared}<Owner of={rule.declared} value={rule.declared.limit === undefined ? undefined : allowed(rule.declared.limit, rule)} />{/if}
