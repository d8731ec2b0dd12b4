// People log in at a real provider of OpenID Connect: in the console behind a proxy, and by `willow login`.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { generateKeyPairSync } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, request as forward } from 'node:http'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { after, before, test } from 'node:test'
import Provider from 'oidc-provider'
import { launch, PATIENCE } from './browser.mjs'
import { start, until } from './servers.mjs'

const program = process.env.WILLOW ?? '../target/debug/willow'
const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8')
const GROUPS = { ann: ['platform', 'support', 'football'], bob: ['football'] }
const SECRET = 'a s3cret + more'

const folder = mkdtempSync(join(tmpdir(), 'willow-login-'))
const listeners = []
let server, browser, site

async function listen(handle) {
  const listener = createServer(handle)
  listeners.push(listener)
  await new Promise((resolve) => listener.listen(0, '127.0.0.1', resolve))
  return listener.address().port
}

/** It wants a secret and PKCE, and has the name and the groups only in its userinfo. Browsers take it for another site. */
async function startProvider() {
  const url = `http://localhost:${await listen((request, response) => (request.url === '/who' ? ask : serve)(request, response))}`
  const key = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })
  const redirect_uris = [site, 'http://127.0.0.1:7077/callback']
  const provider = new Provider(url, {
    clients: [{ client_id: 'willow', client_secret: SECRET, application_type: 'native', redirect_uris }],
    pkce: { required: () => true },
    jwks: { keys: [key] },
    claims: { email: ['email', 'email_verified'], profile: ['name'], groups: ['groups'] },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, groups: GROUPS[sub] }) }),
    // Its own pages load fonts from the internet.
    features: { devInteractions: { enabled: false } },
    interactions: { url: () => '/who' },
    renderError: (context, error) => (context.body = JSON.stringify(error)),
    ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
  })
  const serve = provider.callback()
  async function ask(request, response) {
    const { prompt } = await provider.interactionDetails(request, response)
    if (prompt.name === 'consent') return provider.interactionFinished(request, response, { consent: {} })
    if (request.method === 'GET') {
      return response.setHeader('content-type', 'text/html').end('<form method=post><label>Account <input name=account></label></form>')
    }
    const accountId = new URLSearchParams(await text(request)).get('account')
    if (!GROUPS[accountId]) return provider.interactionFinished(request, response, { error: 'access_denied' })
    const grant = new provider.Grant({ accountId, clientId: 'willow' })
    grant.addOIDCScope('openid email profile groups')
    await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } })
  }
  return url
}

/** Starts `willow` for a user with a home of their own. */
function begin(home, args, variables = {}) {
  const env = { PATH: process.env.PATH, XDG_CONFIG_HOME: join(folder, home), WILLOW_SERVER: server.url, ...variables }
  const child = spawn(program, args, { env, timeout: 4 * PATIENCE })
  const command = { said: '', stdin: child.stdin }
  for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', (text) => (command.said += text))
  command.ended = new Promise((resolve) => child.once('close', (code) => resolve({ code, said: command.said })))
  return command
}

async function willow(home, line, { input = '', code = 0 } = {}) {
  const command = begin(home, line.split(' '))
  command.stdin.on('error', () => {}).end(input)
  const ended = await command.ended
  assert.equal(ended.code, code, `${line}: ${ended.said}`)
  return ended.said
}

/** A browser without cookies. It obeys the content security policy of the console. */
async function visitor() {
  const context = await browser.newContext()
  context.setDefaultTimeout(PATIENCE)
  return context.newPage()
}

async function logInAs(page, account) {
  await page.getByLabel('Account').fill(account)
  await page.keyboard.press('Enter')
}

before(async () => {
  server = await start('server', '--data-dir', join(folder, 'data'), '--listen', '127.0.0.1:0', '--audit-log', join(folder, 'audit'))
  const proxy = await listen((request, response) => {
    if (!request.url.startsWith('/ops/willow/')) return response.writeHead(404).end()
    const sent = forward(server.url + request.url.slice('/ops/willow'.length), { method: request.method, headers: request.headers })
    sent.on('response', (answer) => answer.pipe(response.writeHead(answer.statusCode, answer.headers))).on('error', () => response.destroy())
    request.pipe(sent)
  })
  site = `http://127.0.0.1:${proxy}/ops/willow/`
  await willow('root', `access create root --allow admin --file ${join(folder, 'token')}`)
  await willow('root', 'login', { input: readFileSync(join(folder, 'token'), 'utf8') })
  writeFileSync(join(folder, 'secret'), `${SECRET}\n`)
  const client = `--client-id willow --client-secret-file ${join(folder, 'secret')}`
  await willow('root', `access provider put acme --url ${await startProvider()} ${client} --label Acme`)
  await willow('root', 'access create readers --group support --allow reader')
  await willow('root', 'access create platform --group platform --allow limits.manage')
  await willow('root', 'queue create builds')
  browser = await launch()
})

after(async () => {
  await browser?.close()
  await server?.stop()
  for (const listener of listeners) listener.close().closeAllConnections()
  rmSync(folder, { recursive: true })
})

test('the console logs a person in, shows the page that they wanted, and logs them out', async () => {
  const page = await visitor()
  const wanted = `${site}#/queues/builds`
  await page.goto(wanted)
  await page.getByRole('button', { name: 'Log in with Acme' }).click()
  await logInAs(page, 'ann')
  await page.getByRole('heading', { name: 'builds' }).waitFor()
  assert.equal(page.url(), wanted)

  const other = await page.context().newPage()
  await other.goto(wanted)
  await other.getByRole('heading', { name: 'builds' }).waitFor()
  await other.getByRole('button', { name: 'Your login' }).click()
  await other.getByText('You are logged in as ann@example.com').waitFor()
  await other.getByRole('button', { name: 'Log out' }).click()
  await other.getByText('You are logged out.').waitFor()
  await page.getByText('Your login has ended.').waitFor()
  await until('the server has ended the login', async () => /ann@example.com.*logged out/.test(await willow('root', 'access list')))

  // The provider still knows Ann, so it does not ask.
  await page.getByRole('button', { name: 'Log in with Acme' }).click()
  await page.getByRole('heading', { name: 'builds' }).waitFor()
  await willow('root', 'access revoke ann@example.com')
  await page.getByText('Your login has ended.').waitFor()
  await page.context().close()
})

test('the console says why somebody is not let in, and lets them try another account', async () => {
  const page = await visitor()
  await page.goto(`${site}?code=of-somebody-else&state=theirs`)
  await page.getByText('This login was not started in this tab').waitFor()
  await page.goto(`${site}#/queues/builds`)
  for (const [account, reason] of [['nobody', 'access_denied'], ['bob', 'none of your groups (football) has a grant']]) {
    await page.getByRole('button', { name: 'Log in with Acme' }).click()
    await logInAs(page, account)
    await page.getByRole('alert').getByText(reason).waitFor()
  }
  await page.getByText('Use a token instead').click()
  await page.evaluate(axe)
  assert.deepEqual((await page.evaluate(() => window.axe.run())).violations.map(({ id }) => id), [])
  await page.getByRole('button', { name: 'Log in with Acme' }).click()
  await logInAs(page, 'ann')
  await page.getByRole('heading', { name: 'builds' }).waitFor()
  await page.context().close()
})

test('`willow login` opens the browser, and changes name the person', async () => {
  const opener = join(folder, 'open')
  writeFileSync(opener, '#!/bin/sh\necho "$1" > "$0.part" && mv "$0.part" "$0.url"\n', { mode: 0o755 })
  const login = begin('ann', ['login', '--port', '0'], { BROWSER: opener })
  const page = await visitor()
  await page.goto(await until('the browser is opened', async () => readFileSync(`${opener}.url`, 'utf8').trim()))
  await logInAs(page, 'ann')
  await page.getByText('Willow knows you as ann@example.com').waitFor()
  assert.match((await login.ended).said, /you are ann@example.com, with the grants of platform, readers; the login expires in 12h\nlogged in/)
  await page.context().close()

  await willow('ann', 'rule create gpus gpu=* --limit 4')
  assert.match(await willow('ann', 'changes'), /ann@example.com.*gpus/)
  assert.match(await willow('ann', 'queue create other', { code: 7 }), /queues.manage/)
  await until('the audit log names her', async () => /"by":"ann@example.com".*gpus/.test(readFileSync(join(folder, 'audit'), 'utf8')))

  const token = /token = "(.+)"/.exec(readFileSync(join(folder, 'ann/willow/contexts.toml'), 'utf8'))[1]
  assert.match(await willow('ann', 'logout'), /^logged out of \S+\n$/)
  assert.match(await willow('ann', 'queue list', { code: 7 }), /willow login/)
  assert.match(await willow('thief', 'login', { input: token, code: 7 }), /your login has ended; log in again/)
})

test('`willow login` works with a browser on another machine', async () => {
  const login = begin('remote', ['login', '--no-browser', '--port', '0'])
  const url = await until('the address is printed', async () => /^http:\S+(?=\n)/m.exec(login.said)?.[0])
  // This follows the provider as a browser does, but cannot reach the command.
  const { request } = (await visitor()).context()
  let answer = await request.get(url, { maxRedirects: 0 })
  answer = await request.post(new URL(answer.headers().location, url).href, { form: { account: 'ann' }, maxRedirects: 0 })
  answer = await request.get(answer.headers().location, { maxRedirects: 0 })
  login.stdin.write(`${url}\n${answer.headers().location}\n`)
  const { code, said } = await login.ended
  assert.equal(code, 0, said)
  assert.match(said, /this address does not complete this login.*you are ann@example.com/s)
  assert.match(await willow('remote', 'queue list'), /builds/)
})
