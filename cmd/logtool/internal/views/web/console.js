// Every page works without this script. It only asks for the next part of a page without a click.
// The server renders all text, so no record is ever parsed here.
'use strict'

const pageRows = 50
const maxFollowedRows = 500
const maxSearchSteps = 40

// The pause also waits until the tab is visible, so a hidden tab costs the server nothing.
const pause = ms => new Promise(done => setTimeout(() => requestAnimationFrame(done), ms))

async function load(url, rowsOnly) {
  const response = await fetch(new URL(url, location.origin), { headers: { Accept: 'text/html', ...rowsOnly && { 'X-Rows-Only': '1' } } })
  const page = new DOMParser().parseFromString(await response.text(), 'text/html')
  if (!response.ok) throw new Error(page.querySelector('[role=alert]')?.textContent ?? response.statusText)
  return page
}

function say(text) {
  let message = document.getElementById('trouble')
  if (!message) {
    message = Object.assign(document.createElement('p'), { id: 'trouble', className: 'message bad', role: 'alert' })
    document.getElementById('counting').after(message)
  }
  message.textContent = text
  message.hidden = !text
}

// finishCounts asks for the page again until the server has counted everything.
async function finishCounts() {
  const url = new URL(location.pathname + location.search, location.origin)
  for (const name of ['check', 'find', 'search']) url.searchParams.delete(name)
  for (let page = document; page.querySelector('main[data-pending]');) {
    await pause(200)
    page = await load(url)
    for (const part of document.querySelectorAll('[data-count]')) update(part.id, page)
  }
}

// update replaces a part of this page by that of another, if it has one.
function update(id, page) {
  const [part, next] = [document.getElementById(id), page.getElementById(id)]
  if (next && next.innerHTML !== part.innerHTML && !part.contains(document.activeElement)) part.replaceChildren(...next.childNodes)
}

function addRows(page, atTop) {
  update('damage', page)
  const undecoded = page.querySelector('#undecoded:not([hidden])')
  if (undecoded) document.querySelector('#undecoded[hidden]')?.replaceWith(undecoded)
  const body = document.getElementById('records')
  // A partition that cannot be read has one row, however often it is asked for.
  const failed = [...body.querySelectorAll('[data-failed]')].map(row => row.textContent)
  const rows = [...page.querySelectorAll('#records > .record')].filter(row => !row.matches('[data-failed]') || !failed.includes(row.textContent))
  if (rows.length === 0) return
  body.querySelector('.empty')?.remove()
  if (!atTop) return body.append(...rows)
  if (page.querySelector('[data-skipped]')) {
    const gap = document.createElement('tr')
    Object.assign(gap.insertCell(), { colSpan: 6, className: 'none', textContent: 'More records arrived here than the page can show.' })
    rows.push(gap)
  }
  body.prepend(...rows)
  while (body.rows.length > maxFollowedRows) body.deleteRow(-1)
}

// continueSearch goes on until the page is full, the user stops it, or it has read for a while.
async function continueSearch() {
  let stopped = false
  const stop = Object.assign(document.createElement('button'), { textContent: 'Stop', onclick: () => { stopped = true } })
  const progress = document.getElementById('progress')
  progress.after(stop)
  try {
    for (let step = 0; step < maxSearchSteps && !stopped && progress.dataset.continue; step++) {
      if (document.querySelectorAll('#records > .record').length >= pageRows) break
      const page = await load(progress.dataset.continue, true)
      const next = page.getElementById('progress')
      addRows(page, page.querySelector('[data-turned]'))
      document.querySelector('#records > .empty')?.replaceWith(page.querySelector('#records > .empty'))
      progress.dataset.continue = next.dataset.continue ?? ''
      progress.replaceChildren(...next.childNodes)
      document.getElementById('next-above').replaceChildren(...page.getElementById('next-above')?.childNodes ?? [])
    }
  } finally {
    stop.remove()
  }
}

async function follow(url) {
  for (;;) {
    await pause(1000)
    try {
      const page = await load(url, true)
      url = page.getElementById('records').dataset.follow
      addRows(page, true)
      update('figures', page)
      say('')
    } catch (error) {
      say(`Cannot follow, and trying again: ${error.message}`)
    }
  }
}

const report = error => say(error.message)
finishCounts().catch(report)
if (document.querySelector('[data-continue]')) continueSearch().catch(report)
const followed = document.querySelector('[data-follow]')
if (followed) follow(followed.dataset.follow)

// The server takes each form once. A form to which the user has gone back is a new one.
addEventListener('pageshow', event => {
  if (event.persisted) for (const input of document.querySelectorAll('[name=once]')) input.value += '+'
})

const addHeader = document.getElementById('add-header')
if (addHeader) {
  addHeader.hidden = false
  addHeader.onclick = () => {
    const last = [...document.querySelectorAll('.header')].at(-1)
    const row = last.cloneNode(true)
    for (const input of row.querySelectorAll('input')) input.value = ''
    last.after(row)
    row.querySelector('input').focus()
  }
}
