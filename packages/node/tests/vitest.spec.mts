import { existsSync } from 'node:fs'
import { Kafka } from 'kafkajs'
import { type Broker, startBroker } from 'seglog'
import { test as base, expect } from 'vitest'

const test = base.extend<{ broker: Broker }>({
  // eslint-disable-next-line no-empty-pattern -- Vitest reads the dependencies from this pattern
  broker: async ({}, use) => {
    await using broker = await startBroker({ topics: { orders: 1 } })
    await use(broker)
  },
})

test('a producer sees a refusal', async ({ broker }) => {
  const producer = new Kafka({ brokers: [broker.bootstrapServers], logLevel: 0 }).producer()
  const send = () => producer.send({ topic: 'orders', messages: [{ value: 'created' }] })
  await producer.connect()
  await broker.failProduces(1, 29)
  await expect(send()).rejects.toMatchObject({ type: 'TOPIC_AUTHORIZATION_FAILED' })
  await expect(send()).resolves.toMatchObject([{ baseOffset: '0' }])
  await producer.disconnect()
})

test('"await using" stops the broker', async () => {
  let directory: string
  {
    await using broker = await startBroker()
    directory = broker.directory
    expect(existsSync(directory)).toBe(true)
  }
  expect(existsSync(directory)).toBe(false)
})
