package consumer

// epochRun says that the records from the offset `first` up to a place have that place's leader epoch.
type epochRun struct {
	first int64
	place
}

// epochRuns has the leader epochs of the records that were read, in ascending order.
type epochRuns []epochRun

// maxEpochRuns limits how many epochs a partition remembers for commits below its position.
const maxEpochRuns = 64

// add appends a run, which replaces what was known of its offsets and of later ones.
func (e *epochRuns) add(run epochRun) {
	n := len(*e)
	for n > 0 && (*e)[n-1].first >= run.first {
		n--
	}
	*e = (*e)[:n]
	if n > 0 {
		last := &(*e)[n-1]
		if last.epoch == run.epoch {
			last.position = run.position
			return
		}
		last.position = min(last.position, run.first)
	}
	*e = append(*e, run)
}

// before returns the epoch of the record before offset, or -1 if it is unknown.
func (e epochRuns) before(offset int64) int32 {
	for _, run := range e {
		if run.first < offset && offset <= run.position {
			return run.epoch
		}
	}
	return -1
}
