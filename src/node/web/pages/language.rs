//! The language switch: a link that sets a cookie and leads back.

use strongroom_domain::search::term::is_recovery_key;

use super::page_request::PageRequest;
use super::session::with_lasting_cookie;
use super::sign_in::own_page;
use super::texts::{LANGUAGES, Language};
use super::{PageResult, redirect};
use crate::service::ServiceError;
use crate::web::form_encoded;

pub(super) const LANGUAGE_COOKIE: &str = "__Host-language";
/// In the order of [`LANGUAGES`].
const OWN_NAMES: [&str; 5] = ["English", "Deutsch", "Français", "Español", "日本語"];

pub(super) async fn switch(v: &PageRequest) -> PageResult {
    let back = redirect(own_page(v.field("next")));
    let language =
        Language::named(v.field("to")).ok_or_else(|| ServiceError::not_found("no such language"))?;
    Ok(with_lasting_cookie(back, LANGUAGE_COOKIE, language.0))
}

impl PageRequest {
    /// Tag, name and link of each language. From the answer to a form, the link leads to a page that sends nothing.
    pub fn languages(&self) -> Vec<(&'static str, &'static str, String)> {
        let fields = self.fields.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        // A recovery key in the wrong field is not repeated.
        let harmless = fields.filter(|(name, value)| !is_recovery_key(name) && !is_recovery_key(value));
        let query = form_encoded(&harmless.collect::<Vec<_>>());
        let is_of_key = ["/keys/", "/requests/"].iter().any(|begin| self.path().starts_with(begin));
        let next = if self.is_post() && !is_of_key {
            self.tab().to_owned()
        } else if self.is_post() || query.is_empty() {
            self.path().to_owned()
        } else {
            format!("{}?{query}", self.path())
        };
        let link = |to: &str| format!("/language?{}", form_encoded(&[("to", to), ("next", own_page(&next))]));
        LANGUAGES.into_iter().zip(OWN_NAMES).map(|(tag, name)| (tag, name, link(tag))).collect()
    }
}
