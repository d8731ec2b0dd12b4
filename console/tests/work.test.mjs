// Follows work through the console: the timeline of a queue, the life of an item, and the search.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { countRequests, launch, openPage } from './browser.mjs'
import { call, start, until } from './servers.mjs'

let server, browser

const open = (hash, options) => openPage(browser, server.url, hash, options)
/** The entries of the history of `checks` with this result. Its workers fail now and then. */
const ended = async (result) =>
  (await call(server.url, '/v1/queues/checks/history/query', { where: { _willow_result: { eq: result } } })).items

before(async () => {
  browser = await launch()
  server = await start('dev', '--listen', '127.0.0.1:0')
})

after(async () => {
  await browser?.close()
  await server?.stop()
})

test('the sample shows a deadlock, most kinds of causes, estimates, past holders and logs', async () => {
  const page = await open()
  await page.getByRole('heading', { name: 'builder-3 and migrator-1 wait for each other' }).waitFor()
  const cause = (hasText) => page.getByRole('list', { name: 'Causes' }).locator('> li').filter({ hasText })
  for (const text of ['two-checks-per-repo', 'A pause', 'needs-gpu', 'deployer-7', /one-build-per-branch.*builder-3/s]) await cause(text).first().waitFor()
  assert.equal(await cause('one-rollout-per-app').getByRole('link', { name: 'When?' }).count(), 0, 'no rollout has ended')
  const [{ id }] = (await call(server.url, '/v1/queues/builds/channels/query', { where: { branch: { eq: 'fix-typo' }, os: { eq: 'linux' } } })).items
  await page.goto(`${server.url}/#/queues/builds/channel/${id}`)
  await page.getByText('migrator-1').first().waitFor()
  await page.goBack()
  await until('a video is done', async () => (await call(server.url, '/v1/queues/videos/history/query', {})).items.length)
  await cause('All workers are busy').getByRole('link', { name: 'When?' }).click()
  await page.getByText(/^starts about/).first().waitFor()
  const [{ item }] = await until('a check is done', () => ended('done').then((found) => found.length && found))
  for (const [hash, text] of [['#/queues/videos/schedules', 'every day at 02:00'], ['#/locks', 'encoder-'], [`#/queues/checks/item/${item}`, 'https://ci.example.com/']]) {
    await page.goto(`${server.url}/${hash}`)
    await page.getByText(text).first().waitFor()
  }
  await page.close()
})

test('an item has a page after it has ended, with the log of each attempt', async () => {
  await call(server.url, '/v1/queues', { name: 'reports' })
  const { item } = await call(server.url, '/v1/queues/reports/items', { key_values: { report: 'sales' } })
  const settle = async (how) => {
    const { items } = await call(server.url, '/v1/queues/reports/dequeue', { consumer: 'writer-1' })
    const { lease_token } = items[0]
    const progress = { item, lease_token, action: 'extend', progress: `https://logs.example/${how.action}` }
    await call(server.url, '/v1/queues/reports/settle', { items: [progress] })
    await call(server.url, '/v1/queues/reports/settle', { items: [{ item, lease_token, ...how }] })
  }
  const page = await open(`#/queues/reports/item/${item}`)
  await page.getByText('Nothing is blocking it.').or(page.getByText('No worker asks for it.')).waitFor()
  await settle({ action: 'nack', reason: '\u001b[31mthe disk is full\u001b[0m', delay_ms: 0 })
  await page.getByText('the disk is full', { exact: true }).waitFor()
  await settle({ action: 'ack', output: { pages: 3 } })
  await page.locator('h1 + .pill', { hasText: 'done' }).waitFor()
  await page.getByText('"pages": 3').waitFor()
  for (const action of ['nack', 'ack']) await page.getByRole('link', { name: `https://logs.example/${action}` }).waitFor()
  assert.equal(await page.getByRole('button', { name: 'Cancel' }).count(), 0)
  assert.equal(await page.title(), 'report=sales · reports · Willow')
  assert.deepEqual(page.faults, [])
  await page.close()
})

test('an item that never was has a page that says so', async () => {
  const page = await open('#/queues/builds/item/00000000-0000-4000-8000-000000000000')
  await page.getByText('Nothing is known about this job').waitFor()
  await page.close()
})

test('the timeline leads to an item, and shows a part of the time', async () => {
  await until('some checks are done', async () => (await ended('done')).length > 2)
  const page = await open('#/queues/checks')
  await page.getByRole('link', { name: 'repo', exact: true, includeHidden: false }).waitFor()
  await page.getByText('Show as a table').click()
  await page.getByRole('region', { name: 'Work by repo' }).getByRole('cell', { name: 'shop' }).waitFor()

  const picture = page.getByRole('img', { name: /attempts? by repo/ })
  const { x, y, width } = await picture.boundingBox()
  await page.mouse.move(x + width * 0.5, y + 60)
  await page.mouse.down()
  await page.mouse.move(x + width * 0.85, y + 60, { steps: 5 })
  await page.mouse.up()
  await page.getByRole('link', { name: 'Back to now' }).click()
  await page.getByRole('link', { name: '5 min', exact: true }).waitFor()

  // The newest bar is that of running work, at the right end of its lane.
  const lane = picture.locator('path.running:not([d=""])').first()
  await lane.waitFor({ state: 'attached' })
  await page.getByRole('link', { name: 'worker', exact: true }).click()
  await page.getByRole('region', { name: 'Work by worker' }).getByRole('cell', { name: 'runner-1' }).waitFor()
  await page.getByRole('region', { name: 'All attempts' }).getByRole('link').first().click()
  await page.getByText('Lifecycle').waitFor()
  assert.deepEqual(page.faults, [])
  await page.close()
})

test('the timeline never has more lanes than the limit has places, even if answers are late', async () => {
  const page = await open('#/cluster')
  let answers = 0
  await page.route('**/history/query*', async (route) => {
    const response = await route.fetch()
    await new Promise((resolve) => setTimeout(resolve, answers++ % 2 ? 0 : 700))
    await route.fulfill({ response })
  })
  await page.goto(`${server.url}/#/queues/checks?by=repo&span=5m`)
  await page.getByText('2 at once').first().waitFor()
  await until('the history was read three times', async () => answers >= 3)
  const [lanes, repos] = await page.evaluate(() => [document.querySelectorAll('rect.lane').length, document.querySelectorAll('figure text.name > title').length])
  assert.equal(lanes, 2 * repos)
  await page.unrouteAll({ behavior: 'ignoreErrors' })
  await page.close()
})

test('the search finds queues, items, locks and limits by plain words', async () => {
  const page = await open('#/cluster')
  const field = page.getByRole('combobox', { name: 'What to find' })
  const find = async (text, option) => {
    await page.keyboard.press('Control+k')
    await field.fill(text)
    await page.getByRole('option', { name: option }).first().waitFor()
  }
  await find('windows', /no-windows-builds/)
  await page.keyboard.press('Escape')
  await find('shop', /repo=shop .* in checks/)
  await page.keyboard.press('Escape')
  await find('deploy', /1 lock|locks/)
  await page.keyboard.press('Escape')
  await find('os=windows', /builds/)
  await page.keyboard.press('Enter')
  await page.getByRole('combobox', { name: 'Which jobs' }).waitFor()
  assert.match(await page.getByRole('combobox', { name: 'Which jobs' }).inputValue(), /os/)
  const [{ item }] = await until('a check is done', async () => {
    const found = await ended('done')
    return found.length ? found : undefined
  })
  await find(item, /in checks/)
  await page.keyboard.press('Enter')
  await page.getByText('Lifecycle').waitFor()
  assert.deepEqual(page.faults, [])
  await page.close()
})

test('all times are in the chosen zone, also after a reload', async () => {
  const page = await open('#/queues/checks', { timezoneId: 'Europe/Berlin' })
  await page.getByText(/Times in UTC\+[12]/).waitFor()
  await page.getByRole('button', { name: 'Time zone and theme' }).click()
  await page.getByLabel('Time zone name').fill('Asia/Tokyo')
  await page.getByText('Times in UTC+9').waitFor()
  await page.getByLabel('Dark').check()
  await page.reload()
  await page.getByText('Times in UTC+9').waitFor()
  assert.equal(await page.evaluate(() => getComputedStyle(document.documentElement).colorScheme), 'dark')
  await page.close()
})

test('a list that is held still does not change', async () => {
  const page = await open('#/cluster')
  await page.clock.install()
  await countRequests(page)
  await page.evaluate(() => (location.hash = '#/queues/builds/items'))
  await page.getByText('waits for').first().waitFor()
  await page.getByRole('button', { name: 'Freeze' }).click()
  await until('all requests have ended', () => page.evaluate(() => !window.pending && (window.asked = [])))
  await call(server.url, '/v1/queues/builds/items', { key_values: { os: 'plan9' } })
  await page.clock.fastForward(60_000)
  assert.deepEqual(await page.evaluate(() => window.asked.filter((address) => address.includes('/items/query'))), [])
  assert.equal(await page.getByText('plan9').count(), 0)
  await page.getByRole('button', { name: 'Frozen at' }).click()
  await page.getByText('plan9').first().waitFor()
  await page.close()
})

test('a step back leads to the same place, even if the rows grow afterwards', async () => {
  const page = await open('#/cluster', { viewport: { width: 1280, height: 300 } })
  // Estimates make the rows higher. They arrive only after the step back.
  let release
  const released = new Promise((resolve) => (release = resolve))
  await page.route('**/items/when*', (route) => released.then(() => route.continue()))
  await page.goto(`${server.url}/#/queues/builds/items`)
  const link = page.locator('td:first-child a[href*="/item/"]').last()
  await link.scrollIntoViewIfNeeded()
  await link.evaluate((link) => link.addEventListener('click', () => (window.left = { top: scrollY, hash: link.hash, offset: link.getBoundingClientRect().top })))
  await link.click()
  await page.getByText('Why is it not running?').waitFor()
  assert.ok(await page.evaluate(() => window.left.top > 0))
  assert.equal(await page.evaluate(() => scrollY), 0)
  const isBack = () => document.activeElement.hash === window.left.hash && Math.abs(document.activeElement.getBoundingClientRect().top - window.left.offset) < 5
  const where = () => JSON.stringify({ left: window.left, top: scrollY, hash: document.activeElement.hash, offset: document.activeElement.getBoundingClientRect().top })
  const waitUntilBack = () => page.waitForFunction(isBack).catch(async () => assert.fail(await page.evaluate(where)))
  await page.goBack()
  await waitUntilBack()
  release()
  await page.locator('.when').first().waitFor()
  await waitUntilBack()
  // When columns get other widths, a row can move although the table keeps its height.
  await page.evaluate(() => Object.assign(document.activeElement.style, { position: 'relative', top: '-20px' }))
  assert.ok(await page.evaluate(isBack), await page.evaluate(where))
  await page.close()
})
