package stores

import (
	"context"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/smithy-go/logging"
)

// AWSKeys implements kafka.AWSCredentials with the AWS SDK's usual sources.
type AWSKeys struct{ source aws.CredentialsProvider }

// AWSCredentials reads the AWS settings. profile may be empty. It makes no request.
func AWSCredentials(ctx context.Context, profile string) (*AWSKeys, error) {
	cfg, err := config.LoadDefaultConfig(ctx, config.WithLogger(logging.Nop{}), config.WithSharedConfigProfile(profile))
	if err != nil {
		return nil, fmt.Errorf("read the AWS settings: %w", err)
	}
	return &AWSKeys{cfg.Credentials}, nil
}

// Keys returns the current credentials.
func (k *AWSKeys) Keys(ctx context.Context) (accessKey, secretKey, sessionToken string, err error) {
	keys, err := k.source.Retrieve(ctx)
	return keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, err
}
