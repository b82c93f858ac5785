package robustness_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
	"github.com/seglog/seglog/txn"
)

func TestStructsEmbeddingTopicPartitionPrintAllFields(t *testing.T) {
	tp := offsetslog.TopicPartition{Topic: "t"}
	for _, v := range []any{
		consumer.Record{TopicPartition: tp}, consumer.Batch{TopicPartition: tp}, &consumer.Job{TopicPartition: tp},
		offsetslog.Commit{TopicPartition: tp}, offsetslog.Lag{TopicPartition: tp}, offsetslog.Fetched{TopicPartition: tp},
		offsetslog.GroupOffset{TopicPartition: tp}, share.Start{TopicPartition: tp}, share.Progress{TopicPartition: tp},
		txn.OpenTransaction{TopicPartition: tp}, txn.Stall{TopicPartition: tp},
	} {
		require.Regexp(t, `^\{.*TopicPartition:t-0 \w+:.*\}$`, fmt.Sprintf("%+v", v))
		require.Contains(t, fmt.Sprintf("%#v", v), `TopicPartition{Topic:"t", Partition:0}, `)
		require.Equal(t, `t-0|t-0  |"t-0"`, fmt.Sprintf("%v|%-5s|%q", v, v, v))
	}
	require.Contains(t, fmt.Sprintf("%+v", []offsetslog.Commit{{TopicPartition: tp, Offset: 42}}), "[{TopicPartition:t-0 Offset:42 ")
}
