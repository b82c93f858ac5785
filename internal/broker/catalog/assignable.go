package catalog

// These methods make a Catalog an offsetslog.Topics.

// Names lists all topics.
func (c *Catalog) Names() (names []string) {
	for _, t := range c.All() {
		names = append(names, t.Name)
	}
	return names
}

// Lookup returns zeros for a topic that does not exist.
func (c *Catalog) Lookup(name string) (id [16]byte, partitions int32) {
	if t := c.Named(name); t != nil {
		return t.ID, t.Partitions
	}
	return id, 0
}

// Name returns "" if no topic has the id.
func (c *Catalog) Name(id [16]byte) string {
	if t := c.WithID(id); t != nil {
		return t.Name
	}
	return ""
}
