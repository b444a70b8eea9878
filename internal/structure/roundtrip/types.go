package roundtrip

import (
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"iter"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// typeInfo is what the walks over values need to know about a type.
type typeInfo struct {
	encodes, decodes bool // the type or its pointer has a method for that
	encodesByValue   bool // also without an address
	embedsDecoder    bool // so the methods may be those of one field, and drop the others
	hasLock          bool // of a struct
	isTime           bool // time.Time, or a type defined as one

	fields  []reflect.StructField // of a struct, without those that hold no data
	members []field               // of a struct, as JSON names them
	names   []uint64              // the digests of those names

	// These describe the type and all that it leads to.
	holdsTime, holdsOwnLayout, holdsInterface, holdsMap bool

	holdsReference bool          // that Clone would follow
	zeroDigest     func() uint64 // of the JSON of the zero value
}

var typeInfos sync.Map // from reflect.Type to *typeInfo

func describe(t reflect.Type) *typeInfo {
	if known, ok := typeInfos.Load(t); ok {
		return known.(*typeInfo)
	}
	info := &typeInfo{
		encodes: marshals(t), encodesByValue: isMarshaler(t), decodes: unmarshals(t), isTime: isTime(t),
		holdsTime: holds(t, mayDecodeTime), holdsInterface: holds(t, isInterface), holdsMap: holds(t, isMap),
		holdsOwnLayout: holds(t, mayHaveOwnLayout),
		holdsReference: holdsReference(t),
		zeroDigest:     sync.OnceValue(func() uint64 { return digestOwnJSON(reflect.New(t).Elem()) }),
	}
	if t.Kind() == reflect.Struct && !isSync(t) {
		info.members = visible(fieldsOf(t, nil))
		for _, member := range info.members {
			info.names = append(info.names, digestName(member.name))
		}
		for f := range t.Fields() {
			pointsToLock := f.Type.Kind() == reflect.Pointer && isSync(f.Type.Elem())
			info.hasLock = info.hasLock || isSync(f.Type) || pointsToLock
			if f.Tag.Get("json") == "-" || isSync(f.Type) || isProtobufInternal(t, f) {
				continue
			}
			info.fields = append(info.fields, f)
			info.embedsDecoder = info.embedsDecoder || embedsDecoder(f)
		}
	}
	typeInfos.Store(t, info)
	return info
}

func embedsDecoder(f reflect.StructField) bool {
	return f.Anonymous && (unmarshals(f.Type) || slices.ContainsFunc(unmarshalers, f.Type.Implements))
}

// holds reports whether a type, or any type that its fields and elements lead to, matches.
func holds(t reflect.Type, matches func(reflect.Type) bool) bool {
	seen := make(map[reflect.Type]bool)
	for open := []reflect.Type{t}; len(open) > 0; open = open[1:] {
		if t = open[0]; seen[t] {
			continue
		}
		if seen[t] = true; matches(t) {
			return true
		}
		switch t.Kind() {
		case reflect.Map:
			open = append(open, t.Key(), t.Elem())
		case reflect.Pointer, reflect.Slice, reflect.Array:
			open = append(open, t.Elem())
		case reflect.Struct:
			for f := range t.Fields() {
				open = append(open, f.Type)
			}
		}
	}
	return false
}

func isInterface(t reflect.Type) bool { return t.Kind() == reflect.Interface }
func isMap(t reflect.Type) bool       { return t.Kind() == reflect.Map }

// addressable returns v, or a shallow copy that has an address.
func addressable(v reflect.Value) reflect.Value {
	if v.CanAddr() {
		return v
	}
	held := reflect.New(v.Type()).Elem()
	held.Set(v)
	return held
}

// entriesOf yields a map's entries without an allocation for each. A key and its element are valid until the next pair.
// They have an address, unless the map is in an unexported field.
func entriesOf(v reflect.Value) iter.Seq2[reflect.Value, reflect.Value] {
	if !v.CanInterface() {
		return v.Seq2()
	}
	return func(yield func(key, element reflect.Value) bool) {
		key, element := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		for entry := v.MapRange(); entry.Next(); {
			key.SetIterKey(entry)
			if element.SetIterValue(entry); !yield(key, element) {
				return
			}
		}
	}
}

// exposed lifts the restrictions on an unexported field, which must have an address.
func exposed(v reflect.Value) reflect.Value {
	if v.CanInterface() {
		return v
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
}

// reference identifies what a pointer, map or slice refers to.
type reference struct {
	t       reflect.Type
	address uintptr
	length  int // of a slice
}

func referenceOf(v reflect.Value) reference {
	r := reference{t: v.Type(), address: v.Pointer()}
	if v.Kind() == reflect.Slice {
		r.length = v.Len()
	}
	return r
}

// isSync reports whether t is a type of package sync that holds no data.
func isSync(t reflect.Type) bool { return t.PkgPath() == "sync" && t != reflect.TypeFor[sync.Map]() }

// isProtobufInternal reports whether protoc-gen-go has added a field to a message for its own use. The methods of the
// message cannot tell, because a struct that embeds it has them too. gogo/protobuf tags such fields `json:"-"`.
func isProtobufInternal(message reflect.Type, f reflect.StructField) bool {
	isGenerated := strings.HasPrefix(message.Field(0).Type.PkgPath(), "google.golang.org/protobuf/internal/")
	isBookkeeping := f.Name == "state" || f.Name == "sizeCache" || f.Name == "unknownFields"
	return isGenerated && isBookkeeping
}

// The interfaces whose methods encoding/json calls.
var (
	unmarshalers = []reflect.Type{
		reflect.TypeFor[json.Unmarshaler](), reflect.TypeFor[jsonv2.UnmarshalerFrom](), reflect.TypeFor[encoding.TextUnmarshaler](),
	}
	marshalers = []reflect.Type{
		reflect.TypeFor[json.Marshaler](), reflect.TypeFor[jsonv2.MarshalerTo](),
		reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender](),
	}
)

func unmarshals(t reflect.Type) bool {
	return slices.ContainsFunc(unmarshalers, reflect.PointerTo(t).Implements)
}

// HasUnmarshaler reports whether any part of T has its own method for decoding JSON or text. Such a method may keep or
// modify its input, which encoding/json itself never does.
func HasUnmarshaler[T any]() bool { return holds(reflect.TypeFor[T](), unmarshals) }

func marshals(t reflect.Type) bool { return isMarshaler(reflect.PointerTo(t)) }

func isMarshaler(t reflect.Type) bool { return slices.ContainsFunc(marshalers, t.Implements) }

// encodesItself reports whether the encoder calls a method of v.
func encodesItself(v reflect.Value) bool {
	t := describe(v.Type())
	return t.encodesByValue || v.CanAddr() && t.encodes
}

// IsBlank reports whether a value holds no data: it differs from the zero value only by maps, slices and structs that are empty.
func IsBlank[T any](value T) bool { return isBlank(reflect.ValueOf(&value).Elem(), nil) }

// isBlank takes a struct within one of the same type for data, which ends a cycle.
func isBlank(v reflect.Value, outer []reflect.Type) bool {
	switch target := reflect.Indirect(v); {
	case target.Kind() == reflect.Struct && !slices.Contains(outer, target.Type()):
		return !slices.ContainsFunc(describe(target.Type()).fields, func(f reflect.StructField) bool {
			return !isBlank(target.FieldByIndex(f.Index), append(outer, target.Type()))
		})
	case v.Kind() == reflect.Array:
		for _, element := range v.Seq2() {
			if !isBlank(element, outer) {
				return false
			}
		}
		return true
	case v.Kind() == reflect.Map || v.Kind() == reflect.Slice:
		return v.Len() == 0
	}
	return v.IsZero()
}
