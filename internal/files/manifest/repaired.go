package manifest

// LastRepair returns the number of the last change that may have given records up, or 0. That is any rewrite that is
// not known to be a swap. The result rises when such a change is merged with later ones.
func (m *Manifest) LastRepair() (number int64) {
	for _, c := range m.Changes {
		if c.Kind == Lost || c.Kind == Rewritten && !c.Swapped {
			number = max(number, c.Number)
		}
	}
	return number
}
