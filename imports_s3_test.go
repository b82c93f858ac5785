package seglog_test

func init() { floors["remote/s3"] = []string{"internal/waiting", "remote"} }
