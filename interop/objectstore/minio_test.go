package objectstore

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/storetest"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/remote"
)

func TestMinIO(t *testing.T) {
	server := interop.StartMinIO(t)
	server.Setenv(t)
	t.Run("wrong settings", wrongSettings)
	t.Run("credentials that may not delete", func(t *testing.T) { withoutDeletions(t, server) })

	ctx, locked := t.Context(), aws.String("locked")
	_, err := server.Client.CreateBucket(ctx, &awss3.CreateBucketInput{Bucket: locked, ObjectLockEnabledForBucket: aws.Bool(true)})
	require.NoError(t, err)
	_, err = server.Client.PutObjectLockConfiguration(ctx, &awss3.PutObjectLockConfigurationInput{Bucket: locked, ObjectLockConfiguration: &types.ObjectLockConfiguration{
		ObjectLockEnabled: types.ObjectLockEnabledEnabled,
		Rule:              &types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeCompliance, Days: aws.Int32(1)}},
	}}, awss3.WithAPIOptions(smithyhttp.AddContentChecksumMiddleware))
	require.NoError(t, err)

	parallel := func(name string, test func(*testing.T)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
	parallel("contract", storetest.Suite{Keys: 1100, LargeBytes: 21 << 20, SortsByDirectory: true, New: func(t *testing.T) func() remote.Store {
		return func() remote.Store { return open(t, server.URL(t.Name())) }
	}}.Run)
	parallel("every point with Object Lock", func(t *testing.T) { everyPoint(t, "s3://locked/points", true) })
	parallel("clean-up with Object Lock", func(t *testing.T) { cleanUp(t, "s3://locked/clean up+ü") })
}

func withoutDeletions(t *testing.T, server *interop.S3Server) {
	o := server.Client.Options()
	role, err := sts.New(sts.Options{BaseEndpoint: o.BaseEndpoint, Region: o.Region, Credentials: o.Credentials, HTTPClient: http.DefaultClient}).AssumeRole(t.Context(), &sts.AssumeRoleInput{
		RoleArn: aws.String("arn:minio:iam:::role/writer"), RoleSessionName: aws.String("writer"),
		Policy: aws.String(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:PutObject","s3:GetObject","s3:ListBucket"],"Resource":["arn:aws:s3:::*"]}]}`),
	})
	require.NoError(t, err)
	t.Setenv("AWS_ACCESS_KEY_ID", *role.Credentials.AccessKeyId)
	t.Setenv("AWS_SECRET_ACCESS_KEY", *role.Credentials.SecretAccessKey)
	t.Setenv("AWS_SESSION_TOKEN", *role.Credentials.SessionToken)
	shipping := seglog.RemoteOptions{Store: open(t, server.URL("append only")), Sync: true, Window: time.Second, Interval: 50 * time.Millisecond}
	require.ErrorIs(t, shipping.Store.Delete(t.Context(), "k"), remote.ErrRefused)

	first := startWriter(t, shipping, model{})
	first.work()
	require.Eventually(t, func() bool {
		err := first.Dir().RemoteStats().CleanupErr
		return err != nil && strings.Contains(err.Error(), "old objects stay")
	}, time.Minute, 10*time.Millisecond)
	second := startWriter(t, shipping, first.want)
	second.work()
	require.NoError(t, second.Close())
	report, err := seglog.VerifyBackup(t.Context(), shipping.Store, seglog.VerifyBackupOptions{})
	require.NoError(t, err)
	require.Empty(t, report.Damage)
}
