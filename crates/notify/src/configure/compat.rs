//! The functions of earlier releases. The product does not use them.

use super::{Client, Failure, NotifyDocument, Setting, set_with_console};

/// Changes the cluster's settings, and keeps the console's address.
pub fn set(client: &Client, settings: &[Setting<'_>], is_plan: bool) -> Result<NotifyDocument, Failure> {
    set_with_console(client, settings, None, is_plan)
}
