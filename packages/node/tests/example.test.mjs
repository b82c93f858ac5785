// The example of the manual.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Kafka } from 'kafkajs'
import { startBroker } from 'seglog'

test('an order survives a refusal', async t => {
  const broker = await startBroker({ topics: { orders: 3 } })
  t.after(() => broker.stop())
  await broker.failProduces(1, 'NOT_ENOUGH_REPLICAS')

  const kafka = new Kafka({ brokers: [broker.bootstrapServers] })
  const producer = kafka.producer()
  await producer.connect()
  await producer.send({ topic: 'orders', messages: [{ value: 'created' }] })
  await producer.disconnect()
  assert.equal(await broker.requests('Produce'), 2) // the producer has retried
})
