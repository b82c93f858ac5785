package schema

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file turns JSON into binary Avro. It takes what the decoder writes, Avro's own names for the branches of a
// union, and a union's value without a name. It drops no field, and rounds no integer or decimal.

type avroEncoder struct {
	steps     int  // that are left; the attempts of nested unions multiply
	inDefault bool // a schema gives the default of a decimal as bytes
	nullIsNaN bool
}

func (t *avroType) encode(in Input) (b []byte, warning string, err error) {
	tree, err := parseJSON(in.JSON)
	if _, quoted := tree.(string); t.kind == avroString && !quoted && !in.Decoded { // such as a key
		tree, err = string(in.JSON), nil
	}
	if err != nil {
		return nil, "", err
	}
	if t.kind == avroUnion && in.Name != "" { // another branch may have the same fields
		if !slices.ContainsFunc(t.branches, func(branch *avroType) bool { return branch.name == in.Name }) {
			return nil, "", fmt.Errorf("the union has no branch %.200s", in.Name)
		}
		tree = map[string]any{in.Name: tree}
	}
	e := avroEncoder{steps: 1<<20 + 16*min(len(in.JSON), 1<<26)}
	b, err = e.value(make([]byte, 0, len(in.JSON)), t, tree, 0)
	if err == nil {
		return b, "", nil
	}
	e.nullIsNaN = true // the decoder writes NaN so
	b, err = e.value(nil, t, tree, 0)
	return b, `has null for a float or a double, which stands for "NaN"`, err
}

func (e *avroEncoder) value(dst []byte, t *avroType, v any, depth int) (_ []byte, err error) {
	e.steps--
	if depth > maxAvroDepth || e.steps < 0 {
		return nil, errors.New("it is nested too deeply")
	}
	list, isList := v.([]any)
	object, isObject := v.(map[string]any)
	switch {
	case t.kind == avroUnion:
		return e.union(dst, t, v, depth)
	case t.kind == avroRecord && isObject:
		return e.record(dst, t, object, depth)
	case t.kind == avroArray && isList:
		dst = appendCount(dst, len(list))
		for i, item := range list {
			if dst, err = e.value(dst, t.items, item, depth+1); err != nil {
				return nil, inField(strconv.Itoa(i), err)
			}
		}
		return append(dst, 0), nil
	case t.kind == avroMap && isObject:
		dst = appendCount(dst, len(object))
		for _, key := range slices.Sorted(maps.Keys(object)) {
			if dst, err = e.value(appendSized(dst, key), t.items, object[key], depth+1); err != nil {
				return nil, inField(key, err)
			}
		}
		return append(dst, 0), nil
	case v == nil && e.nullIsNaN && !e.inDefault && t.isFloat():
		v = "NaN"
	case t.precision > 0 && !e.inDefault && !isList && !isObject:
		return t.appendDecimal(dst, v)
	}
	if dst, ok := t.appendScalar(dst, v); ok {
		return dst, nil
	}
	return nil, t.misfit(v)
}

// appendCount begins the only block of an array or a map. An empty one has no block.
func appendCount(dst []byte, n int) []byte {
	if n == 0 {
		return dst
	}
	return binary.AppendVarint(dst, int64(n))
}

func appendSized[S string | []byte](dst []byte, s S) []byte {
	return append(binary.AppendVarint(dst, int64(len(s))), s...)
}

func (t *avroType) misfit(v any) error {
	want := t.name
	switch t.kind {
	case avroEnum:
		want = "one of " + strings.Join(t.symbols, ", ")
	case avroFixed:
		want = fmt.Sprintf("%s of %d bytes", t.name, t.size)
	case avroUnion:
		var names []string
		for _, branch := range t.branches {
			names = append(names, branch.name)
		}
		want = strings.Join(names, " or ")
	}
	var got []byte
	switch v.(type) {
	case []any:
		got = []byte("a list")
	case map[string]any:
		got = []byte("an object")
	default:
		got, _ = json.Marshal(v) // it was parsed from JSON
	}
	return fmt.Errorf("want %.300s, got %.60s", want, got)
}

func (t *avroType) appendScalar(dst []byte, v any) (_ []byte, ok bool) {
	number, _ := v.(json.Number)
	text, isText := v.(string)
	switch t.kind {
	case avroNull:
		return dst, v == nil
	case avroBoolean:
		if v == true {
			return append(dst, 1), true
		}
		return append(dst, 0), v == false
	case avroInt, avroLong:
		n, err := number.Int64()
		return binary.AppendVarint(dst, n), err == nil && (t.kind == avroLong || n == int64(int32(n)))
	case avroFloat:
		x, ok := parseFloat(v, 32)
		return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(x))), ok
	case avroDouble:
		x, ok := parseFloat(v, 64)
		return binary.LittleEndian.AppendUint64(dst, math.Float64bits(x)), ok
	case avroEnum:
		i := slices.Index(t.symbols, text)
		return binary.AppendVarint(dst, int64(i)), isText && i >= 0
	case avroString:
		return appendSized(dst, text), isText
	case avroBytes, avroFixed:
		var b []byte
		for _, r := range text {
			b, isText = append(b, byte(r)), isText && r <= 0xff
		}
		if t.kind == avroFixed {
			return append(dst, b...), isText && len(b) == t.size
		}
		return appendSized(dst, b), isText
	}
	return nil, false
}

func (t *avroType) isFloat() bool { return t.kind == avroFloat || t.kind == avroDouble }

// namedFloats are the strings of Avro's JSON encoding in Java. The NaN has Java's bits.
var namedFloats = map[string]float64{
	"NaN":       math.Float64frombits(0x7ff8 << 48),
	"Infinity":  math.Inf(1),
	"-Infinity": math.Inf(-1),
}

func parseFloat(v any, bits int) (x float64, ok bool) {
	if name, isText := v.(string); isText {
		x, ok = namedFloats[name]
		return x, ok
	}
	number, _ := v.(json.Number)
	x, err := strconv.ParseFloat(string(number), bits)
	return x, err == nil || strings.TrimPrefix(string(number), "-") == infinity
}

var decimalText = regexp.MustCompile(`^(-?\d+)(?:\.(\d+))?$`)

func (t *avroType) appendDecimal(dst []byte, v any) ([]byte, error) {
	text := fmt.Sprint(v)
	misfit := func() error {
		return fmt.Errorf("want a decimal of at most %d digits, %d of them after the point, got %.60q", t.precision, t.scale, text)
	}
	m := decimalText.FindStringSubmatch(text)
	if m == nil || len(text) > maxAvroDigits {
		return nil, misfit()
	}
	fraction := strings.TrimRight(m[2], "0")
	if len(fraction) > t.scale {
		return nil, misfit()
	}
	n, _ := new(big.Int).SetString(m[1]+fraction+strings.Repeat("0", t.scale-len(fraction)), 10)
	size := n.BitLen()/8 + 1 // in two's complement
	if n.Sign() < 0 {
		size = new(big.Int).Not(n).BitLen()/8 + 1
	}
	switch {
	case len(strings.TrimPrefix(n.String(), "-")) > t.precision, t.kind == avroFixed && (size > t.size || t.size > maxAvroDigits):
		return nil, misfit()
	case t.kind == avroFixed:
		size = t.size
	default:
		dst = binary.AppendVarint(dst, int64(size))
	}
	n.Mod(n, new(big.Int).Lsh(big.NewInt(1), uint(8*size)))
	return append(dst, n.FillBytes(make([]byte, size))...), nil
}

func (e *avroEncoder) record(dst []byte, t *avroType, object map[string]any, depth int) (_ []byte, err error) {
	var unknown []string
	for name := range object {
		if _, known := slices.BinarySearchFunc(t.byName, name, func(i int, name string) int { return strings.Compare(t.fields[i].name, name) }); !known {
			unknown = append(unknown, name)
		}
	}
	if unknown != nil {
		return nil, fmt.Errorf("%.100s has no field %.100q", t.name, slices.Min(unknown))
	}
	inDefault := e.inDefault
	for _, f := range t.fields {
		v, given := object[f.name]
		if !given && !f.hasDefault {
			return nil, inField(f.name, errors.New("it is missing, and has no default"))
		} else if !given {
			v, e.inDefault = f.byDefault, true
		}
		dst, err = e.value(dst, f.typ, v, depth+1)
		e.inDefault = inDefault
		if err != nil {
			return nil, inField(f.name, err)
		}
	}
	return dst, nil
}

// valueIn returns what an object has under the name of this branch. Avro's own JSON ignores logical types: the name is
// that of the base type, and a decimal is bytes.
func (t *avroType) valueIn(object map[string]any) (v any, named bool) {
	v, named = object[t.name]
	text, _ := v.(string)
	if named && (t.kind != avroFixed || decimalText.MatchString(text)) {
		return v, true
	}
	if t.kind == avroInt || t.kind == avroLong || t.kind == avroBytes {
		base, _, _ := strings.Cut(t.name, ".")
		v, named = object[base]
	}
	if t.precision == 0 {
		return v, named
	}
	if b, isBytes := t.appendScalar(nil, v); isBytes {
		if digits, err := t.decode(b); err == nil {
			return strings.Trim(string(digits.JSON), `"`), true
		}
	}
	return v, named
}

// union takes {"BRANCH": value}, or else the first branch that fits.
func (e *avroEncoder) union(dst []byte, t *avroType, v any, depth int) ([]byte, error) {
	var failures []error
	try := func(i int, v any) (out []byte) {
		if t.branches[i].kind == avroNull && v != nil { // most unions begin with null, and an error is costly
			return nil
		}
		out, err := e.value(binary.AppendVarint(dst, int64(i)), t.branches[i], v, depth+1)
		if err != nil && t.branches[i].kind != avroNull {
			failures = append(failures, err)
		}
		return out
	}
	object, _ := v.(map[string]any)
	order := make([]int, len(t.branches))
	for i, branch := range t.branches {
		order[i] = i
		if inner, named := branch.valueIn(object); named && len(object) == 1 && !e.inDefault {
			if out := try(i, inner); out != nil {
				return out, nil
			}
		}
	}
	named := len(failures) > 0
	if !e.inDefault {
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(t.branches[a].kind, t.branches[b].kind) })
	}
	_, isNumber := v.(json.Number)
	for _, i := range order {
		if t.branches[i].isFloat() && !isNumber && !e.inDefault { // NaN needs the name of its branch
			failures = append(failures, t.branches[i].misfit(v))
			continue
		}
		if out := try(i, v); out != nil {
			return out, nil
		}
	}
	if named || len(failures) == 1 {
		return nil, failures[0]
	}
	return nil, t.misfit(v)
}
