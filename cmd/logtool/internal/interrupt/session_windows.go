package interrupt

// NewSession does nothing, because Windows cannot kill a process group.
func NewSession() error { return nil }
