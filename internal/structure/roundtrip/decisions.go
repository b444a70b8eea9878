package roundtrip

// Design decisions about a TypedMachine's JSON:
//
//   - A scan of the JSON finds unknown fields, instead of a strict decoder. That decoder copies each change and
//     snapshot, and cannot tell an empty field from one with a value.
//   - A snapshot that lacks a map that Initial fills is refused. Releases have acknowledged changes on a nil map, on an
//     empty one and on Initial's entries, and the stored data does not say which. Each guess drops someone's changes.
//   - Only a state is refused for shared memory, or for another type in an `any`. A restored copy would behave unlike a
//     running one. A change or a stored value is decoded by every reader, so all see the same data.
//   - A type's own methods may round or normalize a change or a stored value, as a date drops the time of day. For the
//     same reason they may leave out an unexported field there, which is usually a cache. In a state they may do neither.
//   - A time in the Local zone is accepted in a state, although it is restored with a fixed offset. time.Unix returns
//     such times, and most programs use only their instants. The digest shows a program that depends on the zone.
//   - A type's own method that parses a zone's abbreviation, or that names Local, reads another instant or offset on
//     each host. Its result has a fixed zone, but no later step can tell what another host would have read.
//   - An unset time that a type's own methods parse in the Local zone is refused in a state. IsZero would be false after a restore.
//   - The digest is not a hash of the JSON, which differs between equal copies: see Digest.
//   - A map tagged json:"-" is restored as nil, even if Initial makes it. Programs rebuild such an index when they find
//     it nil. An empty one would give wrong answers silently.
