//! Removes the secrets of the command line from messages.

use strongroom_operations::installation::source_url;

/// A command-line argument without its secrets.
pub(crate) fn shown_word(word: &str) -> String {
    source_url::redact_word(&strongroom_connectors::builtin(), word)
}

/// A message without the secrets of this process's command line, for messages that quote an argument whatever it is.
pub(crate) fn without_secrets(message: &str) -> String {
    let words = std::env::args_os().filter_map(|word| word.into_string().ok());
    let secrets =
        words.map(|word| (shown_word(&word), word)).filter(|(shown, _)| shown.contains("***") || shown.contains('…'));
    secrets.fold(message.to_owned(), |message, (shown, word)| message.replace(&word, &shown))
}
