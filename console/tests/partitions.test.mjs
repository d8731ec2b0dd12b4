// The console in a partitioned space.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { faultsOf, fillIn, launch, openPage } from './browser.mjs'
import { call, runShown, startEmpty, until } from './servers.mjs'

let browser, server

before(async () => {
  ;[browser, server] = await Promise.all([launch(), startEmpty()])
  await runShown(server.url, `set -e
    willow space create shop --partition-by tenant --partitions 4
    export WILLOW_SPACE=shop
    willow queue create orders
    for tenant in acme blog 2.0; do willow item enqueue orders tenant=$tenant; done`)
})

after(() => Promise.all([browser?.close(), server?.stop()]))

test('a busy value is isolated, and rejoins', async () => {
  const page = await openPage(browser, server.url, '#/cluster')
  await page.getByRole('link', { name: '4 by tenant' }).click()
  const [busiest, placement] = ['Busiest values', 'Placement'].map((name) => page.getByRole('region', { name }))
  // The float must not come back as the integer 2, which is another value.
  const form = await fillIn(page, busiest.getByRole('row', { name: 'tenant 2' }).getByRole('button', { name: 'Isolate' }))
  assert.match(await form.innerText(), /willow space isolate shop --where tenant(=2\.0|:f64=2)/)
  await form.getByRole('button', { name: 'Isolate' }).click()
  const rejoin = placement.getByRole('button', { name: 'Rejoin' })
  await Promise.all([rejoin.waitFor(), busiest.getByText('isolated').waitFor()])
  await until('the move ends', async () => !(await call(server.url, '/v1/spaces/shop/partitions')).scaling)
  assert.deepEqual(await faultsOf(page), [])
  await (await fillIn(page, rejoin)).getByRole('button', { name: 'Rejoin' }).click()
  await rejoin.waitFor({ state: 'detached' })
  await page.close()
})

test('the list of spaces shows the progress of scaling', async () => {
  const page = await openPage(browser, server.url)
  const shop = await call(server.url, '/v1/spaces/shop')
  await page.route('**/v1/spaces', (route) => route.fulfill({ json: { spaces: [{ ...shop, scaling: { percent: 40 } }] } }))
  await page.getByRole('link', { name: 'Cluster' }).click()
  await page.getByText('scaling 40%').waitFor()
  await page.close()
})

test('items are shown without estimates', async () => {
  const page = await openPage(browser, server.url, '#/queues/orders/items?space=shop')
  await page.getByRole('link', { name: 'Partitions' }).waitFor()
  await page.locator('a[href*="/item/"]').first().click()
  await page.getByRole('heading', { name: /^Why/ }).waitFor()
  assert.doesNotMatch(await page.locator('main').innerText(), /estimat/i)
  assert.deepEqual(await faultsOf(page), [])
  await page.close()
})
