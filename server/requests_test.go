package server

import (
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A new request fails this test until it waits for the store, or is listed here.
func TestEveryChangingRequestWaitsForTheStore(t *testing.T) {
	changesNothing := regexp.MustCompile(`^List|Describe|^SASL|DelegationToken$|^(Fetch|OffsetFetch|OffsetForLeaderEpoch|` +
		`ApiVersions|FindCoordinator|ElectLeaders|AlterPartitionAssignments|AlterReplicaLogDirs)$`)
	waitsItself := []kmsg.Key{
		kmsg.Produce, kmsg.Metadata, kmsg.OffsetCommit, kmsg.JoinGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.LeaveGroup,
		kmsg.ConsumerGroupHeartbeat, kmsg.ShareGroupHeartbeat, kmsg.ShareFetch, kmsg.ShareAcknowledge,
		kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.TxnOffsetCommit, kmsg.EndTxn,
	}
	for key, r := range requests() {
		require.Equal(t, !changesNothing.MatchString(key.Name()) && !slices.Contains(waitsItself, key), r.changes, key.Name())
		if !r.changes {
			continue
		}
		// A failure of the store must reach every error code of the response.
		resp := reflect.ValueOf(key.Response()).Elem()
		codes := addEntries(resp)
		results, _ := successes(resp, nil, nil)
		require.NotEmpty(t, results, key.Name())
		require.Len(t, results, codes, key.Name())
	}
}

// addEntries gives each list in a response one entry, and returns the number of error codes.
func addEntries(v reflect.Value) (codes int) {
	for i := range v.NumField() {
		switch f := v.Field(i); {
		case v.Type().Field(i).Name == "ErrorCode":
			codes++
		case f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct:
			f.Set(reflect.MakeSlice(f.Type(), 1, 1))
			codes += addEntries(f.Index(0))
		}
	}
	return codes
}
