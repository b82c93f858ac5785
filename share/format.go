package share

import (
	"fmt"

	"github.com/seglog/seglog/internal/base/fields"
)

// Format prints all fields for %+v. Like String, %v and %s give only the partition.
func (p Progress) Format(state fmt.State, verb rune) { fields.Format(state, verb, p) }

// Format prints all fields for %+v. Like String, %v and %s give only the partition.
func (s Start) Format(state fmt.State, verb rune) { fields.Format(state, verb, s) }
