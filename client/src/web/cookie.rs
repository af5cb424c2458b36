//! Reads and writes cookies. Pure functions, without IO.

use crate::Error;
use http::{HeaderMap, HeaderValue, header::COOKIE};
use std::time::Duration;

/// The cookie's `SameSite` attribute, which controls whether cross-site requests include it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SameSite {
    /// Sent only on top-level navigation, such as following a link.
    #[default]
    Lax,
    /// Never sent cross-site. A user who follows a link to the site appears logged out at first.
    Strict,
    /// Always sent. Needed if the application runs in another site's frame; requires HTTPS and CSRF protection.
    None,
}

/// The attributes of the cookies of a site.
#[derive(Clone, Debug)]
pub(crate) struct CookieStyle {
    name: String,
    domain: Option<String>,
    pub is_secure: bool,
    pub same_site: SameSite,
}

impl Default for CookieStyle {
    fn default() -> Self {
        Self { name: "session".to_owned(), domain: None, is_secure: true, same_site: SameSite::default() }
    }
}

impl CookieStyle {
    /// Sets the name, without a prefix.
    pub fn set_name(&mut self, name: &str) -> Result<(), Error> {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(letter);
        name.clone_into(&mut self.name);
        checked("cookie name", name, is_allowed)
    }

    /// Sets the domain whose hosts all get the cookie.
    pub fn set_domain(&mut self, domain: &str) -> Result<(), Error> {
        self.domain = Some(domain.to_owned());
        checked("cookie domain", domain, |letter| letter.is_ascii_alphanumeric() || "-.".contains(letter))
    }

    /// The full name of the cookie, or of another one with an `addition` to its name. The prefix makes browsers refuse
    /// a cookie of this name that another host or a connection without https has set.
    pub fn name(&self, addition: &str) -> String {
        let prefix = match (self.is_secure, &self.domain) {
            (true, None) => "__Host-",
            (true, Some(_)) => "__Secure-",
            (false, _) => "",
        };
        format!("{prefix}{}{addition}", self.name)
    }

    /// The header that sets a cookie, for so long or until the browser is closed. `value` must have letters only that
    /// cookies allow.
    pub fn set(&self, addition: &str, value: &str, max_age: Option<Duration>) -> Option<HeaderValue> {
        // The variants are named as the attribute's values are.
        let mut text = format!("{}={value}; Path=/; HttpOnly; SameSite={:?}", self.name(addition), self.same_site);
        if self.is_secure {
            text += "; Secure";
        }
        if let Some(domain) = &self.domain {
            text += &format!("; Domain={domain}");
        }
        if let Some(max_age) = max_age {
            text += &format!("; Max-Age={}", max_age.as_secs());
        }
        HeaderValue::try_from(text).ok()
    }

    /// The header that removes a cookie.
    pub fn remove(&self, addition: &str) -> Option<HeaderValue> {
        self.set(addition, "", Some(Duration::ZERO))
    }

    /// The values that a request brings under the cookie's name. There may be several where hosts share a domain.
    pub fn values<'a>(&self, addition: &str, headers: &'a HeaderMap) -> Vec<&'a str> {
        let name = self.name(addition);
        // Pair by pair: other cookies of the site may have any bytes.
        let pairs =
            headers.get_all(COOKIE).into_iter().flat_map(|header| header.as_bytes().split(|byte| *byte == b';'));
        let pairs = pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='));
        pairs.filter(|(key, _)| *key == name).map(|(_, value)| value).collect()
    }
}

fn checked(what: &str, text: &str, is_allowed: impl Fn(char) -> bool) -> Result<(), Error> {
    if !text.is_empty() && text.chars().all(is_allowed) {
        return Ok(());
    }
    Err(Error::malformed(format!("invalid {what} {text:?}: it must not be empty or contain special characters")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(header: Option<HeaderValue>) -> String {
        header.expect("a header").to_str().expect("text").to_owned()
    }

    #[test]
    fn attributes_are_as_strict_as_the_site_allows() {
        let mut style = CookieStyle::default();
        assert_eq!(text(style.set("", "id", None)), "__Host-session=id; Path=/; HttpOnly; SameSite=Lax; Secure");
        style.set_domain("shop.example").expect("a domain");
        let removed = "__Secure-session=; Path=/; HttpOnly; SameSite=Lax; Secure; Domain=shop.example; Max-Age=0";
        assert_eq!(text(style.remove("")), removed);
        let mut local = CookieStyle { is_secure: false, same_site: SameSite::Strict, ..CookieStyle::default() };
        local.set_name("shop").expect("a name");
        let set = local.set("-seen", "1.2", Some(Duration::from_secs(10)));
        assert_eq!(text(set), "shop-seen=1.2; Path=/; HttpOnly; SameSite=Strict; Max-Age=10");
        assert!(local.set_name("a b").is_err() && local.set_domain("a;b").is_err() && local.set_name("").is_err());
    }

    #[test]
    fn the_cookie_is_found_among_others() {
        let style = CookieStyle { is_secure: false, ..CookieStyle::default() };
        let mut headers = HeaderMap::new();
        for cookies in ["city=Zürich; session=x;session-seen=y".as_bytes(), b"session=z; sessions=\xfc; nonsense"] {
            headers.append(COOKIE, HeaderValue::from_bytes(cookies).expect("a value"));
        }
        assert_eq!(style.values("", &headers), ["x", "z"]);
        assert_eq!(style.values("-seen", &headers), ["y"]);
        assert!(CookieStyle::default().values("", &headers).is_empty(), "another name");
    }
}
