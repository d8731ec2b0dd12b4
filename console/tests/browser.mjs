// A real browser for the tests of the console.
import { existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { chromium } from 'playwright-core'

// A busy machine may take long. Nothing waits for longer than it must.
export const PATIENCE = 60_000

const executablePath = process.env.CHROMIUM ?? ['/usr/bin/chromium-headless-shell', '/usr/bin/chromium'].find(existsSync)

export const launch = () => chromium.launch({ executablePath, args: ['--no-sandbox'] })

/** Opens a screen of the console. Errors of its scripts are in `faults`. */
export async function openPage(browser, url, hash = '', options = {}) {
  const page = await browser.newPage({ viewport: { width: 1280, height: 900 }, bypassCSP: true, ...options })
  page.setDefaultTimeout(PATIENCE)
  page.faults = []
  page.on('pageerror', (error) => page.faults.push(error.message))
  await page.goto(`${url}/${hash}`)
  return page
}

const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8')

/** What is wrong with a page: its accessibility, its scripts, and its width. `runOnly` selects rules of axe. */
export async function faultsOf(page, runOnly) {
  if (await page.evaluate(() => !window.axe)) await page.evaluate(axe)
  // Axe would otherwise describe each element that passes, and send all of that to this process.
  const options = { resultTypes: ['violations'], ...(runOnly && { runOnly }) }
  const violations = await page.evaluate(async (options) => (await window.axe.run(options)).violations, options)
  const isTooWide = await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)
  return [...violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`), ...page.faults, ...(isTooWide ? ['it scrolls sideways'] : [])]
}

/** Records the addresses that a page fetches in `window.asked`, and counts its open requests in `window.pending`. */
export function countRequests(page) {
  return page.evaluate(() => {
    const real = window.fetch
    Object.assign(window, { asked: [], pending: 0 })
    window.fetch = (address, ...rest) => (window.asked.push(String(address)), window.pending++, real(address, ...rest).finally(() => window.pending--))
  })
}

/** Presses a button that opens a form, and fills its fields by their labels. Returns the form. */
export async function fillIn(page, button, fields = {}) {
  await (typeof button === 'string' ? page.getByRole('button', { name: button }) : button).click()
  const form = page.getByRole('dialog')
  await form.waitFor()
  for (const [label, value] of Object.entries(fields)) await form.getByLabel(label, { exact: true }).fill(value)
  return form
}
