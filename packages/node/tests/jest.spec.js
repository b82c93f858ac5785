const { afterAll, beforeAll, expect, jest: clock, test } = require('@jest/globals')
const { Kafka } = require('kafkajs')
const { startBroker } = require('seglog')

/** @type {import('seglog').Broker} */
let broker
beforeAll(async () => {
  broker = await startBroker({ topics: { orders: 1 } })
})
afterAll(() => broker.stop())

test('a producer sees a refusal', async () => {
  const producer = new Kafka({ brokers: [broker.bootstrapServers], logLevel: 0 }).producer()
  const send = () => producer.send({ topic: 'orders', messages: [{ value: 'created' }] })
  await producer.connect()
  await broker.failProduces(1, 'TOPIC_AUTHORIZATION_FAILED')
  await expect(send()).rejects.toMatchObject({ type: 'TOPIC_AUTHORIZATION_FAILED' })
  await expect(send()).resolves.toMatchObject([{ baseOffset: '0' }])
  await producer.disconnect()
})

test('fake timers do not hold a broker up', async () => {
  clock.useFakeTimers()
  const other = await startBroker({ topics: { users: 2 } })
  expect(await other.topics()).toEqual({ users: 2 })
  await other.stop()
  clock.useRealTimers()
})
