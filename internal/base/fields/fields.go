// Package fields prints a struct that embeds a fmt.Stringer. Package fmt would call the promoted String method
// even for %+v, and so hide all other fields.
package fields

import (
	"fmt"
	"reflect"
	"strings"
)

// Format implements fmt.Formatter for the struct v. %+v and %#v print its exported fields, and every other verb
// prints v.String().
func Format(f fmt.State, verb rune, v fmt.Stringer) {
	switch {
	case verb == 'v' && f.Flag('#'):
		fmt.Fprintf(f, "%T{%s}", v, strings.Join(exported(v, "%s:%#v"), ", "))
	case verb == 'v' && f.Flag('+'):
		fmt.Fprintf(f, "{%s}", strings.Join(exported(v, "%s:%+v"), " "))
	default:
		fmt.Fprintf(f, fmt.FormatString(f, verb), v.String())
	}
}

// exported formats the name and the value of each exported field.
func exported(v any, format string) (texts []string) {
	value := reflect.ValueOf(v)
	for i := range value.NumField() {
		if field := value.Type().Field(i); field.IsExported() {
			texts = append(texts, fmt.Sprintf(format, field.Name, value.Field(i).Interface()))
		}
	}
	return texts
}
