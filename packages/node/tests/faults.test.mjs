// Each fault, as kafkajs sees it.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { Kafka, logLevel } from 'kafkajs'
import { startBroker } from 'seglog'

const topic = 'orders'
const groupId = 'billing'

/** @param {import('node:test').TestContext} t */
async function start(t) {
  const broker = await startBroker({ topics: { [topic]: 1 } })
  const kafka = new Kafka({ brokers: [broker.bootstrapServers], logLevel: logLevel.NOTHING, retry: { initialRetryTime: 10, retries: 10 } })
  const [producer, admin, consumer] = [kafka.producer(), kafka.admin(), kafka.consumer({ groupId, maxWaitTimeInMs: 10, sessionTimeout: 5000 })]
  t.after(async () => {
    await Promise.all([producer, admin, consumer].map(client => client.disconnect()))
    await broker.stop()
  })
  await Promise.all([producer, admin, consumer].map(client => client.connect()))
  await consumer.subscribe({ topic, fromBeginning: true })
  return {
    broker,
    admin,
    consumer,
    send: (/** @type {string} */ value) => producer.send({ topic, messages: [{ value }] }),
    /** @type {(count: number) => Promise<string[]>} */
    receive: count =>
      new Promise((resolve, reject) => {
        /** @type {string[]} */
        const values = []
        const eachMessage = async (/** @type {import('kafkajs').EachMessagePayload} */ { message }) => {
          if (values.push(String(message.value)) === count) resolve(values)
        }
        consumer.on(consumer.events.CRASH, event => reject(event.payload.error))
        consumer.run({ autoCommit: false, eachMessage }).catch(reject)
      }),
  }
}

test('a lost acknowledgement makes a duplicate', async t => {
  const { broker, send, receive } = await start(t)
  await broker.loseAcks()
  await send('created')
  assert.deepEqual(await receive(2), ['created', 'created'])
})

test('a refused fetch reaches the consumer', async t => {
  const { broker, send, receive } = await start(t)
  await send('created')
  await broker.failFetches(1, 'TOPIC_AUTHORIZATION_FAILED')
  await assert.rejects(receive(1), /Topic authorization failed/)
})

test('a commit is refused, and a group is forgotten', async t => {
  const { broker, admin, consumer, send, receive } = await start(t)
  const commit = () => consumer.commitOffsets([{ topic, partition: 0, offset: '1' }])
  const committed = async () => (await admin.fetchOffsets({ groupId, topics: [topic] }))[0].partitions[0].offset
  await send('created')
  await receive(1)
  await broker.failCommits(1, 'GROUP_AUTHORIZATION_FAILED')
  await assert.rejects(commit(), /Group authorization failed/)
  await commit()
  assert.equal(await committed(), '1')
  await consumer.stop()
  await broker.forgetGroup(groupId)
  assert.equal(await committed(), '-1')
})

/** @type {Record<string, (broker: import('seglog').Broker) => Promise<void>>} */
const delays = { delay: broker => broker.delay(3_600_000), inject: broker => broker.inject('Produce', 1, { delayMs: 3_600_000 }) }

for (const [name, delay] of Object.entries(delays)) {
  test(`${name} holds a request until its connection is cut`, async t => {
    const { broker, send } = await start(t)
    await send('first')
    await delay(broker)
    const sent = send('second')
    while ((await broker.requests('Produce')) < 2);
    // Only a wait can show that no answer comes.
    assert.equal(await Promise.race([sent, setTimeout(100, 'held')]), 'held')
    await broker.delay(0)
    await broker.closeConnections()
    await sent
    assert.equal(await broker.requests('Produce'), 3)
  })
}

test('a restart keeps the address and the records', async t => {
  const { broker, send, receive } = await start(t)
  await send('before')
  await broker.restart()
  await send('after')
  assert.deepEqual(await receive(2), ['before', 'after'])
  assert.equal(broker.log.match(/msg=started/g)?.length, 2)
})

test('clients outlast a shutdown, a kill and a signal', async t => {
  const { broker, send, receive } = await start(t)
  for (const end of [() => broker.shutdown(), () => broker.kill()]) {
    await send('before')
    await end()
    await assert.rejects(broker.topics(), /is down/)
    await broker.startAgain()
  }
  for (const start of [() => broker.restart(), () => broker.startAgain()]) {
    process.kill(broker.pid, 'SIGKILL')
    await start()
  }
  await send('after')
  assert.deepEqual(await receive(3), ['before', 'before', 'after'])
  await assert.rejects(broker.startAgain(), /is running/)
})

test('only a super user writes', async t => {
  const broker = await startBroker({
    topics: { [topic]: 1 },
    settings: {
      listeners: 'SASL_PLAINTEXT://127.0.0.1:0',
      'listener.name.sasl_plaintext.plain.sasl.jaas.config':
        'org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret" user_shop="secret";',
      'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
      'super.users': ['User:root', 'User:admin'],
    },
  })
  t.after(() => broker.stop())
  const sendAs = async (/** @type {string} */ username) => {
    const kafka = new Kafka({ brokers: [...broker.listeners], logLevel: logLevel.NOTHING, sasl: { mechanism: 'plain', username, password: 'secret' } })
    const producer = kafka.producer()
    await producer.connect()
    await producer.send({ topic, messages: [{ value: 'created' }] }).finally(() => producer.disconnect())
  }
  await sendAs('admin')
  await assert.rejects(sendAs('shop'), /Topic authorization failed/)
})

test('a production topic with three replicas is accepted', async t => {
  const { broker, admin } = await start(t)
  await admin.createTopics({ topics: [{ topic: 'payments', numPartitions: 2, replicationFactor: 3 }] })
  await broker.createTopic('users', 3, { 'retention.ms': 1000 })
  assert.deepEqual(await broker.topics(), { orders: 1, payments: 2, users: 3 })
  const { resources } = await admin.describeConfigs({ includeSynonyms: false, resources: [{ type: 2, name: 'users', configNames: ['retention.ms'] }] })
  assert.equal(resources[0].configEntries[0].configValue, '1000')
})
