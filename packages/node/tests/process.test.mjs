// How a broker starts and ends, and what remains of it. These tests need Linux.

import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, afterEach, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { startBroker } from 'seglog'

const kept = mkdtempSync(join(tmpdir(), 'kept-'))
const temporary = (process.env.TMPDIR = mkdtempSync(join(tmpdir(), 'temporary-')))
afterEach(() => assert.deepEqual(readdirSync(temporary), [], 'a broker has left its directory'))
after(() => [kept, temporary].forEach(dir => rmSync(dir, { recursive: true })))

/**
 * A zombie does not count: in a container, no process may collect the status of an orphan.
 * @param {number} pid
 */
function runs(pid) {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
  } catch {
    return false
  }
}

test('a stop ends the process, after the commands that were sent', async () => {
  const broker = await startBroker()
  assert.deepEqual(readdirSync(temporary).map(name => join(temporary, name)), [broker.directory])
  assert.ok(runs(broker.pid))
  const [, , topics] = await Promise.all([broker.createTopic('orders'), broker.restart(), broker.topics(), broker.stop(), broker.stop()])
  assert.deepEqual(topics, { orders: 1 })
  assert.ok(!runs(broker.pid))
  await assert.rejects(broker.topics(), /was stopped/)
})

test('a killed broker is reported, and only a temporary directory is removed', async () => {
  for (const directory of [undefined, kept]) {
    const broker = await startBroker({ directory, topics: { orders: 2 } })
    process.kill(broker.pid, 'SIGKILL')
    await assert.rejects(broker.topics(), /ended with SIGKILL/)
    await assert.rejects(broker.stop(), /ended with SIGKILL/)
  }
  const broker = await startBroker({ directory: kept })
  assert.deepEqual(await broker.topics(), { orders: 2 })
  await broker.stop()
  await (await startBroker({ directory: kept, topics: { orders: 2 } })).stop()
})

test('a directory can be a file URL, and a value a list', async () => {
  const path = join(kept, 'a b#ü')
  for (const directory of [pathToFileURL(path), pathToFileURL(path).href]) {
    rmSync(path, { recursive: true, force: true })
    const broker = await startBroker({ directory, settings: { 'log.cleanup.policy': ['compact', 'delete'] } })
    assert.equal(broker.directory, path)
    await broker.createTopic('users', 1, { 'cleanup.policy': ['delete', 'compact'] })
    await broker.stop()
    assert.match(readFileSync(join(path, 'seglog.topics'), 'utf8'), /delete,compact/)
  }
})

test('the command logtool passes on arguments, signals and the exit status', async () => {
  const command = 'node_modules/.bin/logtool'
  assert.equal(spawnSync(command, ['no-such-command']).status, 2)
  const server = spawn(command, ['serve', '--test'], { env: { ...process.env, SEGLOG_BINARY: command } })
  const exited = once(server, 'exit')
  assert.match(String((await once(server.stdout, 'data'))[0]), /bootstrap_servers/)
  server.kill('SIGTERM')
  assert.deepEqual(await exited, [0, null])
})

test('a failed start names its cause', async () => {
  await assert.rejects(startBroker({ settings: { 'num.partition': 2 } }), /did you mean num.partitions/)
  await assert.rejects(startBroker({ settings: { listeners: 'SASL_PLAINTEXT://:0' } }), /set listener\.name\..* set seglog.users.file\n$/)
  await assert.rejects(startBroker({ topics: { orders: 0 } }), /0 partitions/)
  // @ts-expect-error the types refuse it too
  await assert.rejects(startBroker({ topics: ['orders'] }), /names with partitions/)
  // @ts-expect-error the types refuse it too
  await assert.rejects(startBroker({ topic: 'orders' }), /unknown option topic/)
})

test('a refused command leaves the broker usable', async () => {
  const broker = await startBroker()
  await assert.rejects(broker.failProduces(1, 'NO_SUCH_ERROR'), /NO_SUCH_ERROR/)
  await assert.rejects(broker.failProduces(Infinity), /count is Infinity/)
  // @ts-expect-error the types refuse it too
  await assert.rejects(broker.inject('Fetch', 1, { delay: 5 }), /unknown option delay, want error, delayMs/)
  assert.deepEqual(await broker.topics(), {})
  await broker.stop()
})

/** @type {Record<string, ((pid: number) => void) | undefined>} */
const ends = { 'forgets to stop': undefined, 'is killed': pid => process.kill(pid, 'SIGKILL'), 'is killed with its group': pid => process.kill(-pid, 'SIGKILL') }

for (const [name, kill] of Object.entries(ends)) {
  test(`the broker ends with a parent that ${name}`, async () => {
    const script = `require('seglog').startBroker().then(broker => console.log('%s', broker.pid)); ${kill ? 'process.stdin.resume()' : ''}`
    const parent = spawn(process.execPath, ['-e', script], { detached: true, stdio: ['pipe', 'pipe', 'inherit'] })
    const exited = once(parent, 'exit')
    const pid = Number((await once(parent.stdout, 'data'))[0])
    assert.ok(pid > 0)
    kill?.(Number(parent.pid))
    await exited
    while (runs(pid)) await setTimeout(10) // a process that is not our child can only be polled
  })
}
