"""The import that a standalone server runs when it first starts on the files of Redis or Valkey."""
