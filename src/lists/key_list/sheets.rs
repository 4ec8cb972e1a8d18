//! Keys on paper, each with a code that a scanner types as a keyboard would.

use std::fmt::{self, Display, Write as _};

use aws_lc_rs::digest::{SHA256, digest};
use barcoders::sym::code128::Code128;
use data_encoding::BASE64;
use qrcodegen::{QrCode, QrCodeEcc};
use strongroom_domain::keys::prefix::KEY_ID_PREFIX_MIN_DIGITS;
use strongroom_protocol::proto::{LeftOutKey, RevealedKey};
use strongroom_values::ids::Timestamp;
use strongroom_values::secret::Secret;
use zeroize::Zeroizing;

use super::is_bitlocker;

const STYLE: &str = include_str!("sheets.css");
/// Longest text in bars. A laser scanner does not reach across a wider barcode.
const BARS_MAX_CHARS: usize = 32;
/// Width of the picture of every barcode, in its narrowest bars. The stylesheet relies on it.
const BARS_WIDTH: usize = 420;
/// The white margins that scanners need, in the narrowest bars or in squares.
const BARS_MARGIN: usize = 15;
const SQUARE_MARGIN: i32 = 4;
/// Longest text in a QR code that is still readable at the printed size.
const SQUARE_MAX_BYTES: usize = 200;
/// The characters by which the library selects a character set of Code 128.
const SET_OF_ASCII: char = '\u{181}';
const SET_OF_DIGIT_PAIRS: char = '\u{106}';

/// The texts on the sheets.
#[derive(Debug, Clone, Copy)]
pub struct SheetWords {
    /// The language tag.
    pub language: &'static str,
    /// The heading.
    pub title: &'static str,
    /// How to handle the sheets.
    pub advice: &'static str,
    /// The label of a key ID.
    pub key_id: &'static str,
    /// The heading of the keys that are missing.
    pub left_out: &'static str,
    /// Without this line, a reader knows that the list is not whole.
    pub end: &'static str,
}

/// The content security policy of the sheets: they load nothing, and have only their own stylesheet.
pub fn security_policy() -> String {
    let style = BASE64.encode(digest(&SHA256, style().as_bytes()).as_ref());
    format!(
        "default-src 'none'; style-src 'sha256-{style}'; img-src data:; form-action 'none'; base-uri 'none'"
    )
}

/// A browser hashes the stylesheet with plain line ends, and a checkout on Windows may have others.
fn style() -> String {
    STYLE.replace('\r', "")
}

impl SheetWords {
    /// The texts in English.
    pub const ENGLISH: Self = Self {
        language: "en",
        title: "Recovery keys",
        advice: "Compare the key ID with the locked screen, and scan the code. Shred these sheets afterwards.",
        key_id: "Key ID",
        left_out: "Not on these sheets",
        end: "End of the list",
    };

    pub(super) fn head(&self, revealed_at_ms: u64) -> String {
        let (language, title, advice) = (Escaped(self.language), Escaped(self.title), Escaped(self.advice));
        let (policy, style, at) = (security_policy(), style(), Timestamp(revealed_at_ms));
        format!(
            "<!doctype html>\n<html lang=\"{language}\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta http-equiv=\"Content-Security-Policy\" content=\"{policy}\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <title>{title}</title>\n<link rel=\"icon\" href=\"data:,\">\n<style>{style}</style>\n</head>\n<body>\n<main>\n\
             <h1>{title}</h1>\n<p>{advice} <time>{at}</time></p>\n"
        )
    }

    pub(super) fn card(&self, key: &RevealedKey) -> Secret {
        let (secret, id) = (String::from_utf8_lossy(&key.secret), key.key_id.to_uppercase());
        let (start, rest) = id.split_at_checked(KEY_ID_PREFIX_MIN_DIGITS).unwrap_or((id.as_str(), ""));
        let code = ScanCode::of(&secret, is_bitlocker(key));
        let write = |out: &mut dyn fmt::Write| {
            let (machine, volume, label) =
                (Escaped(&key.machine), Escaped(&key.volume), Escaped(self.key_id));
            writeln!(out, "<article>\n<h2>{machine} <small>{volume}</small></h2>")?;
            writeln!(out, "<p>{label} <code><b>{}</b>{}</code></p>", Escaped(start), Escaped(rest))?;
            writeln!(out, "<p><code class=\"secret\">{}</code></p>\n{code}\n</article>", Escaped(&secret))
        };
        // Measured first: a buffer that grows leaves copies of the key that nobody wipes.
        let mut length = Length(0);
        write(&mut length).expect("counting cannot fail");
        let mut card = String::with_capacity(length.0);
        write(&mut card).expect("text, into memory");
        card.into()
    }

    pub(super) fn left_out(&self, left: &LeftOutKey) -> String {
        let (machine, label, why) = (Escaped(&left.machine), Escaped(self.left_out), Escaped(&left.why));
        format!("<article>\n<h2>{machine}</h2>\n<p>{label}: <span lang=\"en\">{why}</span></p>\n</article>\n")
    }

    pub(super) fn foot(&self) -> String {
        format!("</main>\n<footer>{}</footer>\n</body>\n</html>\n", Escaped(self.end))
    }
}

/// What a scanner reads. It prints as SVG.
enum ScanCode {
    /// Code 128, with 1 for black and 0 for white.
    Bars(Zeroizing<Vec<u8>>),
    Square(QrCode),
    Nothing,
}

impl ScanCode {
    fn of(secret: &str, is_bitlocker: bool) -> Self {
        // A scanner presses keys. A device must not make it press Enter or Tab, and other letters depend on the layout.
        if secret.len() > SQUARE_MAX_BYTES || !secret.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
            return Self::Nothing;
        }
        let mut typed = Zeroizing::new(String::with_capacity(secret.len() + char::MAX.len_utf8()));
        if is_bitlocker {
            // The prompt adds the hyphens. Without them, two digits share a symbol.
            typed.push(SET_OF_DIGIT_PAIRS);
            typed.extend(secret.chars().filter(char::is_ascii_digit));
        } else if secret.len() <= BARS_MAX_CHARS {
            typed.push(SET_OF_ASCII);
            typed.push_str(secret);
        } else {
            return QrCode::encode_text(secret, QrCodeEcc::Medium).map_or(Self::Nothing, Self::Square);
        }
        Code128::new(typed.as_str()).map_or(Self::Nothing, |code| Self::Bars(Zeroizing::new(code.encode())))
    }
}

impl Display for ScanCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bars(stripes) => {
                write!(f, r#"<svg class="bars" viewBox="0 0 {BARS_WIDTH} 1" preserveAspectRatio="none""#)?;
                f.write_str(r#" aria-hidden="true"><path d=""#)?;
                let mut x = BARS_MARGIN;
                for run in stripes.chunk_by(|one, next| one == next) {
                    if run[0] == 1 {
                        write!(f, "M{x} 0h{}v1H{x}z", run.len())?;
                    }
                    x += run.len();
                }
            }
            Self::Square(code) => {
                let size = code.size() + 2 * SQUARE_MARGIN;
                write!(f, r#"<svg class="square" viewBox="0 0 {size} {size}" aria-hidden="true"><path d=""#)?;
                for y in 0..code.size() {
                    for x in (0..code.size()).filter(|x| code.get_module(*x, y)) {
                        write!(f, "M{} {}h1v1h-1z", x + SQUARE_MARGIN, y + SQUARE_MARGIN)?;
                    }
                }
            }
            Self::Nothing => return Ok(()),
        }
        f.write_str(r#""/></svg>"#)
    }
}

/// Text that prints as HTML.
struct Escaped<'a>(&'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|letter| match letter {
            '<' | '>' | '&' | '"' | '\'' => write!(f, "&#{};", u32::from(letter)),
            _ => f.write_char(letter),
        })
    }
}

/// Counts the bytes of a text without storing it.
struct Length(usize);

impl fmt::Write for Length {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 += text.len();
        Ok(())
    }
}
