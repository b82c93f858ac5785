package refetch

// CopyIsLonger reports whether the store's copy ends after `end`, the end of the log, although the log has
// recorded no truncation and no repair that the copy lacks.
func (l *Log) CopyIsLonger(end int64) bool {
	l.dropForeignCopy()
	if l.Copy == nil || l.Files.Foreign() {
		return false
	}
	ours, theirs := l.Files.State, l.Copy.Log
	return theirs.End > end && theirs.Truncations >= ours.Truncations && theirs.KnownGaps >= ours.KnownGaps
}

// CopyHasLaterChanges reports whether the store's copy records a truncation, a deletion, an offloading or a
// rewrite that the log's state lacks. Fetching the end of the log would then undo that change.
func (l *Log) CopyHasLaterChanges() bool {
	ours, theirs := l.Files.State, l.Copy.Log.State()
	return theirs.Truncations > ours.Truncations || theirs.LogStartOffset > ours.LogStartOffset ||
		theirs.FirstDirty > ours.FirstDirty || theirs.Joined > ours.Joined || theirs.Packed > ours.Packed
}
