package wire

// InFlightTag is a tagged field that seglog adds to DescribeShareGroupOffsets. If a group of the request has
// it, its partitions in the response have it too, with the number of acquired records as an int64. Kafka
// ignores it. The number is far above those that Kafka gives out.
const InFlightTag = 29_541
