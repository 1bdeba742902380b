package agenthub

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"unicode/utf8"
)

// loss is a part of a value that encoding/json drops, changes or can't encode.
type loss struct {
	// Relative to the value, such as .items[2].score.
	path string
	// The rest of a sentence that begins with the path.
	reason error
}

// lossSearch visits a value as [json.Marshal] does, and finds its first loss.
type lossSearch struct {
	// The error of json.Marshal for the value. It has no path, so the search is for its cause, too.
	marshalErr error
	// An unexported field is a loss even beside exported ones.
	needsUnexported bool
	// Invalid UTF-8 in a string is no loss.
	sanitizesText bool
	// The references on the path to the current value.
	ancestors map[reference]bool
}

type reference struct {
	kind    reflect.Type
	address uintptr
	length  int
}

var (
	jsonMarshalerType = reflect.TypeFor[json.Marshaler]()
	textMarshalerType = reflect.TypeFor[encoding.TextMarshaler]()
	errorType         = reflect.TypeFor[error]()
	readerType        = reflect.TypeFor[io.Reader]()
	resultType        = reflect.TypeFor[Result]()
	taskType          = reflect.TypeFor[Task]()
	numberType        = reflect.TypeFor[json.Number]()
	identifier        = regexp.MustCompile(`^[A-Za-z_$][\w$]*$`)
)

func (s *lossSearch) visit(value reflect.Value) *loss {
	kind := value.Kind()
	if kind == reflect.Invalid || (kind == reflect.Pointer && value.IsNil()) {
		return nil
	}
	if kind == reflect.Interface {
		return s.visit(value.Elem())
	}
	if marshaler, ok := methodsOf(value, jsonMarshalerType); ok {
		return s.locateError(marshaler)
	}
	if marshaler, ok := methodsOf(value, textMarshalerType); ok {
		_, found := marshalText(marshaler)
		return found
	}
	// json.Marshal fails on a cycle, so only then can there be one.
	if s.marshalErr != nil && (kind == reflect.Pointer || kind == reflect.Map || kind == reflect.Slice) {
		self := reference{kind: value.Type(), address: value.Pointer()}
		if kind == reflect.Slice {
			self.length = value.Len()
		}
		if s.ancestors[self] {
			return lossOf("is a circular reference")
		}
		if s.ancestors == nil {
			s.ancestors = map[reference]bool{}
		}
		s.ancestors[self] = true
		defer delete(s.ancestors, self)
	}
	switch kind {
	case reflect.Pointer:
		return s.visit(value.Elem())
	case reflect.Struct:
		return s.visitStruct(value)
	case reflect.Map:
		return s.visitMap(value)
	case reflect.Slice, reflect.Array:
		return s.visitElements(value)
	case reflect.String:
		if value.Type() == numberType {
			return s.locateError(json.Number(value.String()))
		}
		if !s.sanitizesText {
			return checkString(value.String())
		}
	case reflect.Float32, reflect.Float64:
		if number := value.Float(); math.IsNaN(number) || math.IsInf(number, 0) {
			return s.unsupported(fmt.Sprint(number))
		}
	case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
		return s.unsupported("a " + value.Type().String())
	}
	return nil
}

func (s *lossSearch) visitElements(list reflect.Value) *loss {
	// Bytes and vectors are long, and json.Marshal changes no number silently.
	if kind := list.Type().Elem().Kind(); s.marshalErr == nil && kind >= reflect.Bool && kind <= reflect.Float64 {
		return nil
	}
	for i := range list.Len() {
		if found := s.visit(list.Index(i)); found != nil {
			return found.below(indexStep(i))
		}
	}
	return nil
}

func (s *lossSearch) visitMap(object reflect.Value) *loss {
	// Only MarshalText can give two keys the same name.
	var names map[string]bool
	for key, value := range object.Seq2() {
		var name string
		switch {
		case key.Kind() == reflect.String:
			name = key.String()
			if !utf8.ValidString(name) {
				return lossOf("has a key that is not UTF-8: %q", name)
			}
		case key.Type().Implements(textMarshalerType):
			var found *loss
			if name, found = marshalText(key.Interface()); found != nil {
				return lossOf("has a key that %w", found.reason)
			}
			if names[name] {
				return lossOf("has several keys that are encoded as %q", name)
			}
			if names == nil {
				names = map[string]bool{}
			}
			names[name] = true
		case key.CanInt():
			name = strconv.FormatInt(key.Int(), 10)
		case key.CanUint():
			name = strconv.FormatUint(key.Uint(), 10)
		default:
			return s.unsupported("a " + object.Type().String())
		}
		if found := s.visit(value); found != nil {
			return found.below(keyStep(name))
		}
	}
	return nil
}

func (s *lossSearch) visitStruct(object reflect.Value) *loss {
	if kind := object.Type(); (kind == resultType || kind == taskType) && !object.FieldByName("uploaded").IsNil() {
		return lossOf("has an uploaded payload, which JSON would drop: send agenthub.Upload of its Open as the whole payload")
	}
	// Such a method may restore the unexported fields.
	if s.needsUnexported && reflect.PointerTo(object.Type()).Implements(jsonUnmarshalerType) {
		s.needsUnexported = false
		defer func() { s.needsUnexported = true }()
	}
	for _, field := range jsonFieldsOf(object.Type()) {
		value, err := object.FieldByIndexErr(field.index)
		if err != nil || field.omits(value) {
			// The error is a nil pointer to an embedded struct.
			continue
		}
		if field.dropped == nil {
			if found := s.visit(value); found != nil {
				return found.below(keyStep(field.name))
			}
		} else if field.dropped == errPrivate {
			isEmpty := value.IsZero() || ((value.Kind() == reflect.Map || value.Kind() == reflect.Slice) && value.Len() == 0)
			if s.needsUnexported && !isEmpty {
				return &loss{keyStep(field.name), errPrivate}
			}
		} else if !value.IsZero() {
			return droppedField(object.Type(), field)
		}
	}
	return nil
}

// droppedField explains why the content of a field would be missing.
func droppedField(owner reflect.Type, field jsonField) *loss {
	switch pointer := reflect.PointerTo(owner); {
	case pointer.Implements(jsonMarshalerType) || pointer.Implements(textMarshalerType):
		return lossOf("is a %s, which is only JSON-serializable as a pointer", owner)
	case pointer.Implements(readerType):
		return lossOf("is a reader, whose content JSON would drop: send its bytes, or wrap it in agenthub.Upload")
	case pointer.Implements(errorType):
		return lossOf("is an error, whose content JSON would drop: send its Error() text")
	}
	return &loss{keyStep(field.name), field.dropped}
}

// locateError reports a value that encodes itself if it is the cause of the error of json.Marshal.
func (s *lossSearch) locateError(value any) *loss {
	if s.marshalErr == nil {
		return nil
	}
	if _, err := json.Marshal(value); err != nil {
		return lossOf("is not JSON-serializable: %w", err)
	}
	return nil
}

func (s *lossSearch) unsupported(what string) *loss {
	if s.marshalErr == nil {
		return nil
	}
	return lossOf("is %s, which is not JSON-serializable: %w", what, s.marshalErr)
}

// methodsOf returns the value or its address, whichever encoding/json would call the methods of an interface on.
func methodsOf(value reflect.Value, methods reflect.Type) (any, bool) {
	if value.Kind() != reflect.Pointer && value.CanAddr() {
		value = value.Addr()
	}
	if value.Type().NumMethod() == 0 || !value.CanInterface() || !value.Type().Implements(methods) {
		return nil, false
	}
	return value.Interface(), true
}

func marshalText(marshaler any) (string, *loss) {
	if marshaler == nil || isNilPointer(marshaler) {
		return "", nil
	}
	text, err := marshaler.(encoding.TextMarshaler).MarshalText()
	if err != nil {
		return "", lossOf("is not JSON-serializable: %w", err)
	}
	return string(text), checkString(string(text))
}

func checkString(text string) *loss {
	if utf8.ValidString(text) {
		return nil
	}
	return &loss{reason: errors.New("is not UTF-8: use []byte for binary data")}
}

func lossOf(format string, args ...any) *loss { return &loss{reason: fmt.Errorf(format, args...)} }

// below makes the path relative to the parent of the value.
func (l *loss) below(step string) *loss { return &loss{step + l.path, l.reason} }

func indexStep(index int) string { return "[" + strconv.Itoa(index) + "]" }

func keyStep(key string) string {
	if identifier.MatchString(key) {
		return "." + key
	}
	return "[" + strconv.Quote(key) + "]"
}
