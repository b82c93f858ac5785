// What a user reads after an installation that has gone wrong. SEGLOG_DIST is the directory dist.

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { binaryPath } from 'seglog'

const project = mkdtempSync(join(tmpdir(), 'project-'))
const own = `@seglog/${process.platform}-${process.arch}`

before(() => {
  const dir = join(String(process.env.SEGLOG_DIST), 'npm')
  const packages = readdirSync(dir).map(name => join(dir, name))
  const main = packages.filter(path => /seglog-[\d.]+\.tgz$/.test(path))
  const install = (/** @type {string[]} */ ...args) => execFileSync('npm', ['install', '--offline', '--omit=optional', ...args], { cwd: project })
  writeFileSync(join(project, 'package.json'), '{}')
  install('--save-optional', ...packages.filter(path => !main.includes(path)))
  install('--save-dev', ...main)
})
after(() => rmSync(project, { recursive: true }))

/**
 * Starts and stops a broker in the project, and returns the error's message if there is one.
 * @param {{ env?: Record<string, string>, platform?: string }} [options]
 */
function attempt({ env, platform = process.platform } = {}) {
  const script = `const { startBroker } = require('seglog')
    Object.defineProperty(process, 'platform', { value: '${platform}' })
    startBroker().then(broker => broker.stop()).catch(error => console.log(error.message))`
  const result = spawnSync(process.execPath, ['-e', script], { cwd: project, env: { ...process.env, ...env }, encoding: 'utf8' })
  assert.equal(result.status, 0, result.stderr)
  return result.stdout
}

/**
 * @param {string} name
 * @param {object} fields
 */
function editManifest(name, fields) {
  const dir = join(project, 'node_modules', name)
  const file = join(dir, 'package.json')
  mkdirSync(dir, { recursive: true })
  writeFileSync(file, JSON.stringify({ ...(existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {}), ...fields }))
}

// The tests run in this order, and the later ones change the project.

test('--omit=optional is named', () => {
  assert.match(attempt(), new RegExp(`${own}, which has the broker, is not installed.*--omit=optional.*SEGLOG_BINARY`))
})

test('a variable overrides the program', () => {
  assert.equal(attempt({ env: { SEGLOG_BINARY: binaryPath() } }), '')
  assert.match(attempt({ env: { SEGLOG_BINARY: join(project, 'missing') } }), /cannot run .*missing.*ENOENT/)
  assert.match(attempt({ env: { SEGLOG_BINARY: '/bin/echo' } }), /echo is not logtool/)
})

test('a platform without a package is named', () => {
  assert.match(attempt({ platform: 'aix' }), new RegExp(`no package @seglog/aix-.*only .*${own}`))
})

test('node_modules from another platform is named', () => {
  editManifest('seglog', { optionalDependencies: { [own]: '1.0.0', '@seglog/win32-x64': '1.0.0' } })
  editManifest('@seglog/win32-x64', { version: '1.0.0' })
  assert.match(attempt(), new RegExp(`needs ${own}, but node_modules has @seglog/win32-x64`))
})

test('a program of another version is refused', () => {
  editManifest(own, { version: '0.0.1' })
  assert.match(attempt(), /has version 0.0.1, but seglog has/)
})
