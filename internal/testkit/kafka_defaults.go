package testkit

import "github.com/seglog/seglog"

// Week is Kafka's default retention.
const Week = 7 * Day

// KafkaDefaults returns opts as a server without settings has them: unless they have a RetentionTime, or the directory
// remembers a longer one, records expire after a week.
func KafkaDefaults(opts seglog.DirOptions) seglog.DirOptions {
	opts, err := seglog.DirOptionsFromProperties(opts, nil)
	if err != nil {
		panic(err)
	}
	return opts
}
