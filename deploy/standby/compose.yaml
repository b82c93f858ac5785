# Two servers and HAProxy on one host, to try a takeover. In production each has a machine of its own.
#   export SEGLOG_REMOTE=s3://bucket/prefix
#   docker compose -f deploy/standby/compose.yaml run --rm a init "$SEGLOG_REMOTE"   # only before the first start
#   docker compose -f deploy/standby/compose.yaml up
# No container engine has run this file. A test runs its command line and haproxy.cfg.
services:
  a: &server
    build:
      context: ../..
      dockerfile: deploy/Containerfile
    # Everybody who reaches these ports can read, write and delete everything.
    command: >-
      serve /data --remote ${SEGLOG_REMOTE:?} --sync remote --standby
      --listen 0.0.0.0:9092 --advertise localhost:9092 --allow-unauthenticated-network
      --metrics 0.0.0.0:9404 --allow-unauthenticated-metrics
    environment: [AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL]
    volumes: ["a:/data"]
  b:
    <<: *server
    volumes: ["b:/data"]
  proxy:
    image: docker.io/library/haproxy:2.6
    depends_on: [a, b]
    ports: ["127.0.0.1:9092:9092"]
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]

volumes:
  a:
  b:
