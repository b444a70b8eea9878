package roundtrip

import (
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// typeInfo is what compare needs to know about a type.
type typeInfo struct {
	trusted bool                  // not compared
	hasLock bool                  // of a struct
	fields  []reflect.StructField // of a struct, without those that hold no data
}

var typeInfos sync.Map // from reflect.Type to *typeInfo

func describe(t reflect.Type) *typeInfo {
	if known, ok := typeInfos.Load(t); ok {
		return known.(*typeInfo)
	}
	info := &typeInfo{trusted: unmarshals(t) || t == reflect.TypeFor[json.Number]()}
	if t.Kind() == reflect.Struct && !isSync(t) {
		for f := range t.Fields() {
			pointsToLock := f.Type.Kind() == reflect.Pointer && isSync(f.Type.Elem())
			info.hasLock = info.hasLock || isSync(f.Type) || pointsToLock
			if f.Tag.Get("json") == "-" || isSync(f.Type) || isProtobufInternal(t, f) {
				continue
			}
			info.fields = append(info.fields, f)
			// The method of an embedded type, such as time.Time, drops the other fields.
			info.trusted = info.trusted && (!f.Anonymous || !unmarshals(f.Type))
		}
	}
	typeInfos.Store(t, info)
	return info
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

func marshals(t reflect.Type) bool { return isMarshaler(reflect.PointerTo(t)) }

func isMarshaler(t reflect.Type) bool { return slices.ContainsFunc(marshalers, t.Implements) }

// encodesItself reports whether the encoder calls a method of v.
func encodesItself(v reflect.Value) bool {
	return isMarshaler(v.Type()) || v.CanAddr() && marshals(v.Type())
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
