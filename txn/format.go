package txn

import (
	"fmt"

	"github.com/seglog/seglog/internal/base/fields"
)

// Format prints all fields for %+v. Like String, %v and %s give only the partition.
func (o OpenTransaction) Format(state fmt.State, verb rune) { fields.Format(state, verb, o) }

// Format prints all fields for %+v. Like String, %v and %s give only the partition.
func (s Stall) Format(state fmt.State, verb rune) { fields.Format(state, verb, s) }
