// Opens the console of a real server in a real browser.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { faultsOf, launch, openPage, PATIENCE } from './browser.mjs'
import { call, ownHost, start } from './servers.mjs'

let server, browser

const open = (hash, options) => openPage(browser, server.url, hash, options)

before(async () => {
  browser = await launch()
  // One test restarts it on the same port.
  server = await start('dev', '--listen', `${ownHost()}:0`)
})

after(async () => {
  await browser?.close()
  await server?.stop()
})

const SCREENS = {
  '': 'This is what blocks them',
  '#/queues/builds': 'Lanes by',
  '#/queues/checks': 'Click a bar',
  '#/queues/builds/items': 'the oldest first',
  '#/queues/builds/channels': 'A channel is',
  '#/queues/builds/given-up': 'There are no dead letters.',
  '#/queues/builds/schedules': 'There are no schedules yet',
  '#/queues': 'Free slots',
  '#/access': 'This server is open',
  '#/queues/checks/history': 'runner-',
  '#/queues/builds/items?q=os = linux': 'strings need quotes',
  '#/limits?q=os = "windows"': 'No.',
  '#/locks': 'deployer-7',
  '#/cluster': 'ready',
}

for (const width of [1280, 400]) {
  test(`every screen, light and dark, ${width} pixels wide`, async () => {
    for (const [hash, text] of Object.entries(SCREENS)) {
      const page = await open(hash, { viewport: { width, height: 800 }, colorScheme: 'light' })
      await page.getByText(text).filter({ visible: true }).first().waitFor()
      assert.deepEqual(await faultsOf(page), [], `${hash}, light`)
      // The dark theme changes only colours.
      await page.emulateMedia({ colorScheme: 'dark' })
      assert.deepEqual(await faultsOf(page, ['color-contrast', 'link-in-text-block']), [], `${hash}, dark`)
      await page.close()
    }
  })
}

test('an item says why it does not run, and who has the place', async () => {
  const { items } = await call(server.url, '/v1/queues/builds/items/query', { where: { os: { eq: 'windows' }, branch: { eq: 'fix-typo' } } })
  const page = await open(`#/queues/builds/item/${items[0].id}`)
  await page.getByText('A limit is full.').waitFor()
  await page.getByRole('link', { name: 'no-windows-builds' }).first().click()
  await page.getByRole('heading', { name: 'no-windows-builds' }).waitFor()
  await page.close()
})

test('a queue is paused and resumed with the keyboard alone', async () => {
  const page = await open()
  const reach = async (name, within = 'main') => {
    const wanted = page.locator(within).getByText(name, { exact: true }).first()
    await wanted.waitFor()
    for (let steps = 0; !(await wanted.evaluate((element) => element === document.activeElement)); steps++) {
      assert.ok(steps < 120, `Tab never reaches ${name}`)
      await page.keyboard.press('Tab')
    }
    await page.keyboard.press('Enter')
  }
  await reach('builds', 'td.name')
  await page.getByRole('heading', { name: 'builds' }).waitFor()
  for (const [verb, state] of [['Pause', 'paused'], ['Resume', 'active']]) {
    await reach(`${verb} …`)
    await page.getByRole('dialog').waitFor()
    await page.getByText(`willow queue ${verb.toLowerCase()} builds`).waitFor()
    await page.getByRole('dialog').getByRole('button', { name: verb }).focus()
    await page.keyboard.press('Enter')
    await page.locator('h1 + .pill', { hasText: state }).first().waitFor()
  }
  await page.close()
})

test('all items that match are cancelled, after the page has said how many', async () => {
  const page = await open('#/queues/builds/items')
  await page.getByRole('link', { name: 'os mac' }).first().click()
  await page.getByText('3 jobs', { exact: true }).waitFor()
  await page.getByRole('button', { name: 'Cancel these' }).click()
  await page.getByText('This affects 3 items.').waitFor()
  await page.getByRole('dialog').getByRole('button', { name: 'Cancel items' }).click()
  await page.getByText('Cancelled: 3 items.').waitFor()
  await page.getByText('Nothing matches.').waitFor()
  await page.close()
})

test('a filter never forgets the query', async () => {
  const page = await open('#/queues/builds/items?q=branch = "new-parser"')
  const bar = page.getByRole('combobox', { name: 'Which jobs' })
  for (const query of ['branch = "new-parser" and @state = "delayed"', 'branch = "new-parser" and @state = "waiting"']) {
    await page.getByRole('link', { name: query.includes('delayed') ? 'delayed' : 'waiting', exact: true }).click()
    await page.waitForFunction((text) => document.querySelector('main [role=combobox]').value === text, query)
  }
  await page.getByRole('link', { name: 'Age' }).click()
  await page.getByRole('link', { name: 'waiting', exact: true }).click()
  await page.waitForFunction(() => document.querySelector('main [role=combobox]').value === 'branch = "new-parser" order by @age_ms desc')
  assert.equal(await bar.inputValue(), 'branch = "new-parser" order by @age_ms desc')
  await page.close()
})

test('a check can have a queue and a rule that does not exist yet', async () => {
  const page = await open('#/limits?q=repo=shop')
  await page.getByRole('link', { name: 'repo = "shop"' }).click()
  await page.getByText('No rule applies to these key values.').waitFor()
  await page.getByLabel('With a new rule for each').fill('repo=*')
  await page.getByLabel('that allows').fill('0')
  await page.keyboard.press('Tab')
  await page.getByText('the new rule').first().waitFor()
  await page.getByLabel('As an item of').selectOption('checks')
  await page.getByText('two-checks-per-repo').first().waitFor()
  await page.close()
})

test('two changes in quick succession both reach the address', async () => {
  const page = await open('#/limits')
  const fields = [await page.getByLabel('With a new rule for each').elementHandle(), await page.getByLabel('that allows').elementHandle()]
  const hash = await page.evaluate(([rule, most]) => {
    for (const [field, value] of [[rule, 'repo=*'], [most, '0']]) {
      field.value = value
      field.dispatchEvent(new Event('change', { bubbles: true }))
    }
    return location.hash
  }, fields)
  assert.equal(hash, '#/limits?rule=repo%3D*&most=0')
  await page.close()
})

test('an action is never for more than the list shows', async () => {
  const page = await open('#/queues/builds/items?q=limit 1')
  await page.getByText('waits for').first().waitFor()
  await page.getByRole('button', { name: 'Cancel these' }).click()
  await page.getByText('Remove “limit” from the query.').waitFor()
  assert.equal(await page.getByRole('button', { name: 'Cancel items' }).isDisabled(), true)
  await page.evaluate(() => (location.hash = '#/'))
  await page.getByRole('dialog').waitFor({ state: 'hidden' })
  await page.close()
})

test('a login that ends is asked for again', async () => {
  const page = await open()
  await page.getByRole('cell', { name: 'builds' }).waitFor()
  const problem = { status: 401, contentType: 'application/problem+json', body: '{"code":"UNAUTHENTICATED","detail":"the token has expired"}' }
  await page.route('**/v1/**', (route) =>
    route.request().headers().authorization === 'Bearer secret' ? route.continue() : route.fulfill(problem),
  )
  await page.getByText('the token has expired').waitFor()
  await page.getByLabel('Your token').fill('secret')
  await page.getByRole('button', { name: 'Log in' }).click()
  await page.getByRole('cell', { name: 'builds' }).waitFor()
  await page.close()
})

test('the page outlives its server', async () => {
  const page = await open()
  await page.getByRole('cell', { name: 'builds' }).waitFor()
  await server.stop()
  await page.getByText('This data is from').waitFor()
  server = await start('dev', '--listen', new URL(server.url).host)
  await page.waitForFunction(() => !document.body.innerText.includes('This data is from'))
  await page.close()
})

test('a new rule holds work back at once', async () => {
  const page = await open('#/limits?q=team = "blue"')
  await page.getByText('No rule applies to these key values.').waitFor()
  await page.getByRole('button', { name: 'New rule' }).click()
  await page.getByLabel('Name', { exact: true }).fill('no-team')
  await page.getByLabel('For each', { exact: true }).fill('team=any')
  await page.getByRole('button', { name: 'Create' }).click()
  await page.getByText('Write team=* for any value').waitFor()
  await page.getByLabel('For each', { exact: true }).fill('team=*')
  await page.getByLabel('Limit', { exact: true }).fill('none')
  await page.getByRole('button', { name: 'Create' }).click()
  await page.getByText('The limit is a whole number').waitFor()
  await page.getByLabel('Limit', { exact: true }).fill('0')
  await page.getByText("willow rule create no-team 'team=*' --limit 0").waitFor()
  await page.getByRole('button', { name: 'Create' }).click()
  await page.getByText('The rule no-team is active.').waitFor()
  await page.getByText('No.', { exact: true }).waitFor()
  // A value is what was typed.
  await page.getByRole('button', { name: 'New rule' }).click()
  await page.getByLabel('Name', { exact: true }).fill('typed')
  await page.getByLabel('For each', { exact: true }).fill('version=1.10 id=9007199254740993 title="two words" size=2.0')
  await page.getByRole('button', { name: 'Create' }).click()
  await page.getByText('The rule typed is active.').waitFor()
  const rule = await (await fetch(`${server.url}/v1/limiter/rules/typed`)).text()
  for (const pair of ['"version":"1.10"', '"id":9007199254740993', '"title":"two words"', '"size":2.0']) assert.ok(rule.includes(pair), rule)
  await page.close()
})

test('a rule shows its shares beside its overrides', async () => {
  await call(server.url, '/v1/limiter/rules', { name: 'llm', key_values: { model: { any: true } }, limit: 300 })
  const increment = { key_values: { model: 'large', tenant: 'search' }, amount: 30, hold: { ttl_ms: 3_600_000 } }
  await call(server.url, '/v1/limiter/counters/increment', increment)
  const page = await open('#/limits/llm')
  await page.getByText('There are no shares.').waitFor()
  await page.getByRole('button', { name: 'New share' }).click()
  await page.getByLabel('For', { exact: true }).fill('model=* tenant=search')
  await page.getByLabel('Guaranteed amount').fill('200')
  await page.getByText("willow share create llm 'model=*' tenant=search --guarantee 200").waitFor()
  await page.getByRole('button', { name: 'Create' }).click()
  await page.getByRole('row', { name: 'search' }).getByText('200').waitFor()
  await page.getByText('200 of llm are guaranteed to search.').waitFor()
  await page.getByText('The same limit applies to all values.').waitFor()
  await page.close()
})

test('the query bar completes keys and values, and keeps queries', async () => {
  const page = await open('#/queues/builds/items')
  const bar = page.getByRole('combobox', { name: 'Which jobs' })
  await bar.click()
  for (const [typed, choice] of [['b', 'branch 9'], ['', '= is equal'], ['', '"main" 3'], ['', 'and both'], ['o', 'os 3'], ['= "li', '"linux" 1']]) {
    await page.keyboard.type(typed)
    await page.getByRole('option', { name: choice }).click()
  }
  assert.equal(await bar.inputValue(), 'branch = "main" and os = "linux" ')
  await page.keyboard.press('Enter')
  await page.getByText('1 job', { exact: true }).waitFor()
  await page.getByRole('button', { name: 'Save this query' }).click()
  await page.reload()
  await page.getByRole('button', { name: 'Remove this saved query' }).click()
  await page.getByRole('button', { name: 'Save this query' }).waitFor()
  await page.close()
})

test('those who may only read see no buttons that change something', async () => {
  const page = await browser.newPage({ bypassCSP: true })
  page.setDefaultTimeout(PATIENCE)
  await page.route('**/v1/access/can', (route) => route.fulfill({ contentType: 'application/json', body: '{"allowed":false,"identity":"ann","grants":[]}' }))
  await page.goto(`${server.url}/#/queues/builds/items`)
  await page.getByText('waits for').first().waitFor()
  const buttons = await page.locator('main').getByRole('button').allTextContents()
  assert.deepEqual(buttons, ['Search'])
  await page.close()
})
