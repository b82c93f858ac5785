package consumer

import (
	"fmt"

	"github.com/seglog/seglog/internal/base/fields"
)

// Format prints all fields for %+v. Like String, %v and %s give only the partition.
func (b Batch) Format(state fmt.State, verb rune) { fields.Format(state, verb, b) }

// Format prints all fields for %+v. Like String, %v and %s give only the partition.
func (j Job) Format(state fmt.State, verb rune) { fields.Format(state, verb, j) }

// Format prints all fields for %+v. Like String, %v and %s give only the partition.
func (r Record) Format(state fmt.State, verb rune) { fields.Format(state, verb, r) }
