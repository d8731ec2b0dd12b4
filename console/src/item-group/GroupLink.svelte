<!-- A link to the item group with these key values. -->
<script lang="ts">
  import type { KeyValues } from '../lib/api'
  import { pairsText } from '../lib/pairs'
  import { groupAddress } from './group'

  let { pairs }: { pairs: KeyValues } = $props()
</script>

<a href={groupAddress(pairs)}>{pairsText(pairs)}</a>

<style>
  a { overflow-wrap: anywhere; }
</style>
