package backup

// Design decisions about imports:
//
//   - When an import replaces a structure that has no base snapshot yet, that structure's leader does the deletion. If
//     the importer checked the structure and then deleted it, the deletion could erase a write that was acknowledged in
//     between.
