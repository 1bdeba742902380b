package agenthub

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	// Integers with fewer digits are exact as a float64.
	inexactDigits   = 16
	unitEscapeBytes = len(`\u0000`)
)

// unmarshalExactly is [json.Unmarshal] without its silent changes. It refuses strings that are not valid Unicode, with a
// path that begins with root. In an interface value, an integer that a float64 would round becomes a [json.Number].
func unmarshalExactly(root string, payload []byte, into any) error {
	if _, raw := into.(*json.RawMessage); !raw && !isUnicode(payload) && json.Valid(payload) {
		if found := findInvalidString(json.NewDecoder(bytes.NewReader(payload)), payload); found != nil {
			return fmt.Errorf("%s%s %w", root, found.path, found.reason)
		}
	}
	if target := reflect.ValueOf(into); target.Kind() == reflect.Pointer && !target.IsNil() && hasOneof(target.Type()) {
		return unmarshalOneofs(payload, target.Elem())
	}
	return unmarshalNumbers(payload, into)
}

// unmarshalNumbers is [json.Unmarshal], but rounds no integer.
func unmarshalNumbers(payload []byte, into any) error {
	if !hasLongInteger(payload) || !json.Valid(payload) {
		return json.Unmarshal(payload, into)
	}
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.UseNumber()
	err := decoder.Decode(into)
	restoreFloats(reflect.ValueOf(into), map[reference]bool{})
	return err
}

// isUnicode reports whether JSON text is UTF-8 and has no escape of a lone surrogate.
func isUnicode(text []byte) bool {
	for rest := text; ; {
		at := bytes.IndexByte(rest, '\\')
		if at < 0 {
			return utf8.Valid(text)
		}
		rest = rest[at:]
		length := min(len(`\n`), len(rest))
		if first := escapedUnit(rest); utf16.IsSurrogate(first) {
			if utf16.DecodeRune(first, escapedUnit(rest[unitEscapeBytes:])) == unicode.ReplacementChar {
				return false
			}
			length = 2 * unitEscapeBytes
		}
		rest = rest[length:]
	}
}

// escapedUnit returns the UTF-16 code unit of the \u escape that text begins with, or 0.
func escapedUnit(text []byte) rune {
	var unit [2]byte
	if len(text) < unitEscapeBytes || text[0] != '\\' || text[1] != 'u' {
		return 0
	}
	if _, err := hex.Decode(unit[:], text[2:unitEscapeBytes]); err != nil {
		return 0
	}
	return rune(unit[0])<<8 | rune(unit[1])
}

// findInvalidString reads one value of valid JSON, and returns its first string or key that is not valid Unicode.
func findInvalidString(decoder *json.Decoder, payload []byte) *loss {
	next := func() (token json.Token, valid bool) {
		start := decoder.InputOffset()
		token, _ = decoder.Token()
		return token, isUnicode(payload[start:decoder.InputOffset()])
	}
	token, valid := next()
	if !valid {
		return lossOf("has invalid UTF-8 or a lone surrogate")
	}
	if _, opens := token.(json.Delim); !opens {
		return nil
	}
	for i := 0; decoder.More(); i++ {
		step := indexStep(i)
		if token == json.Delim('{') {
			key, valid := next()
			if !valid {
				return lossOf("has a key with invalid UTF-8 or a lone surrogate")
			}
			step = keyStep(fmt.Sprint(key))
		}
		if found := findInvalidString(decoder, payload); found != nil {
			return found.below(step)
		}
	}
	next()
	return nil
}

// hasLongInteger reports whether JSON text may have an integer that a float64 would round.
func hasLongInteger(text []byte) bool {
	// Each run of enough digits includes one of these positions.
	for at := inexactDigits - 1; at < len(text); at += inexactDigits {
		if !isDigit(text[at]) {
			continue
		}
		start := at
		for start > 0 && isDigit(text[start-1]) {
			start--
		}
		for at < len(text) && isDigit(text[at]) {
			at++
		}
		if fraction := start > 0 && text[start-1] == '.'; !fraction && at-start >= inexactDigits {
			return true
		}
	}
	return false
}

func isDigit(char byte) bool { return '0' <= char && char <= '9' }

// restoreFloats undoes [json.Decoder.UseNumber] in the interface values below value, except for inexact integers.
func restoreFloats(value reflect.Value, visited map[reference]bool) {
	switch value.Kind() {
	case reflect.Interface:
		if !value.CanSet() {
			return
		}
		number, ok := value.Interface().(json.Number)
		if !ok {
			restoreFloats(value.Elem(), visited)
		} else if float, exact := exactFloat(number); exact && value.NumMethod() == 0 {
			value.Set(reflect.ValueOf(float))
		}
	case reflect.Pointer:
		if self := (reference{kind: value.Type(), address: value.Pointer()}); !visited[self] {
			visited[self] = true
			restoreFloats(value.Elem(), visited)
		}
	case reflect.Struct:
		for _, field := range jsonFieldsOf(value.Type()) {
			if member, err := value.FieldByIndexErr(field.index); err == nil && field.dropped == nil {
				restoreFloats(member, visited)
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range value.Len() {
			restoreFloats(value.Index(i), visited)
		}
	case reflect.Map:
		for key, element := range value.Seq2() {
			// Elements of a map can't be changed in place.
			settable := reflect.New(element.Type()).Elem()
			settable.Set(element)
			restoreFloats(settable, visited)
			value.SetMapIndex(key, settable)
		}
	}
}

// exactFloat converts a number, and reports whether it keeps its value. A fraction counts as a float64 from the start.
func exactFloat(number json.Number) (float64, bool) {
	float, err := number.Float64()
	text := number.String()
	return float, err == nil && (strings.ContainsAny(text, ".eE") || strconv.FormatFloat(float, 'f', 0, 64) == text)
}
