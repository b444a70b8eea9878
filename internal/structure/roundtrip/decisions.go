package roundtrip

// Design decisions about a TypedMachine's JSON:
//
//   - A scan of the JSON finds unknown fields, instead of a strict decoder. That decoder copies each change and
//     snapshot, and cannot tell an empty field from one with a value.
//   - A map that a snapshot lacks gets the entries that Initial gives it. Left nil, it makes a program panic that
//     writes into it. Left empty, it hides the defaults from a program that fills a nil map. This rule is frozen:
//     releases have acknowledged changes under all three rules, and the stored data does not say which. A snapshot
//     right after such a restore would make a wrong replay permanent.
//   - A map tagged json:"-" is restored as nil, even if Initial makes it. Programs rebuild such an index when they find
//     it nil. An empty one would give wrong answers silently.
