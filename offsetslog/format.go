package offsetslog

import (
	"fmt"

	"github.com/seglog/seglog/internal/base/fields"
)

// Format prints all fields for %+v. Like String, %v and %s give only the partition.
func (c Commit) Format(state fmt.State, verb rune) { fields.Format(state, verb, c) }

// Format prints all fields for %+v. Like String, %v and %s give only the partition.
func (f Fetched) Format(state fmt.State, verb rune) { fields.Format(state, verb, f) }

// Format prints all fields for %+v. Like String, %v and %s give only the partition.
func (g GroupOffset) Format(state fmt.State, verb rune) { fields.Format(state, verb, g) }

// Format prints all fields for %+v. Like String, %v and %s give only the partition.
func (l Lag) Format(state fmt.State, verb rune) { fields.Format(state, verb, l) }
