# A development Kafka, replaced by seglog: docker compose -f deploy/compose.yaml up
# No container engine has run this file. A test starts the server with its variables.
# docs/server/compose.md explains them.
services:
  kafka:
    # 1. Replace the image, which was:
    # image: apache/kafka:4.2.0
    build:
      context: ..
      dockerfile: deploy/Containerfile
    # 2. Remove a healthcheck or command that calls Kafka's scripts. The image has its own health check.
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:9480:9480"
    volumes:
      - kafka-data:/var/lib/kafka/data
    environment:
      # 3. Allow listeners without passwords. Everybody who reaches them can read, write and delete everything.
      KAFKA_SEGLOG_ALLOW_UNAUTHENTICATED_NETWORK: "true"
      # Optional: accept topics that ask for three replicas, and keep one copy.
      KAFKA_SEGLOG_ACCEPT_ANY_REPLICATION_FACTOR: "true"
      # Optional: a web console at http://localhost:9480, in place of a console's container.
      KAFKA_SEGLOG_CONSOLE: 0.0.0.0:9480
      # Optional: topics that exist before the first client is served, as NAME:PARTITIONS.
      KAFKA_CREATE_TOPICS: greetings:2

      # The other variables stay. Containers connect to kafka:19092, and the host to localhost:9092.
      CLUSTER_ID: c2VnbG9nLWNvbXBvc2UtMQ
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: CONTAINERS://:19092,HOST://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: CONTAINERS://kafka:19092,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTAINERS:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: CONTAINERS
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_NUM_PARTITIONS: 3
      KAFKA_LOG_DIRS: /var/lib/kafka/data

volumes:
  kafka-data:
