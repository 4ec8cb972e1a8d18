//! Many keys with one approval.

use std::collections::HashMap;

use strongroom_protocol::metadata::API_MESSAGE_MAX_BYTES;
use strongroom_protocol::proto::{AskManyRequest, AskManyResponse, RevealManyRequest, RevealManyResponse};
use strongroom_values::ids::RequestId;
use strongroom_values::secret::Secret;

use super::{Client, ClientError};

/// Most bytes of names in one message. The rest is for its other fields.
const NAMES_MAX_BYTES: usize = API_MESSAGE_MAX_BYTES - 8 * 1024;
/// Bytes of a name's tag and length.
const NAME_FRAME_BYTES: usize = 4;

impl Client {
    /// Asks a second person for the keys of many machines. Asking again returns the same request, granted or not.
    pub async fn ask_many(&self, asked: &AskManyRequest) -> Result<AskManyResponse, ClientError> {
        let parts = parts_of(&asked.machines, &asked.serials);
        let names = Vec::from_iter(asked.machines.iter().map(String::as_bytes));
        let list = if parts.len() > 1 { RequestId::derived(&names).to_string() } else { String::new() };
        let common = AskManyRequest { machines: Vec::new(), serials: HashMap::new(), list, ..asked.clone() };
        let (mut unknown, mut not_listed, mut last) = (Vec::new(), 0, None);
        for part in parts {
            let serials =
                part.iter().filter_map(|name| Some((name.clone(), asked.serials.get(name)?.clone())));
            let message =
                AskManyRequest { machines: part.to_vec(), serials: serials.collect(), ..common.clone() };
            match self.call(|request_id| AskManyRequest { request_id, ..message.clone() }).await {
                Ok(mut answer) => {
                    unknown.append(&mut answer.unknown);
                    not_listed += answer.not_listed;
                    last = Some(Ok(answer));
                }
                // The other parts may have known names.
                Err(error @ ClientError::NotFound(_)) => {
                    unknown.extend_from_slice(part);
                    last = last.or(Some(Err(error)));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(AskManyResponse { unknown, not_listed, ..last.expect("there is a part")? })
    }

    /// The next keys of the granted request `id`. `after` is empty for the first page. Each secret is wiped when it is dropped.
    pub async fn reveal_many(
        &self,
        id: &str,
        after: &str,
        for_boot_media: bool,
    ) -> Result<RevealManyResponse, ClientError> {
        let request = |request_id| RevealManyRequest {
            request_id,
            id: id.to_owned(),
            after: after.to_owned(),
            for_boot_media,
        };
        let mut page = self.call(request).await?;
        for key in &mut page.keys {
            key.secret = Secret::new(std::mem::take(&mut key.secret).into()).into_bytes();
        }
        Ok(page)
    }
}

/// `names` in parts that fit a message with their `serials`; one part if there are none.
fn parts_of<'a>(names: &'a [String], serials: &HashMap<String, String>) -> Vec<&'a [String]> {
    let (mut parts, mut start, mut bytes) = (Vec::new(), 0, 0);
    for (place, name) in names.iter().enumerate() {
        let with_serial = |serial: &String| name.len() + serial.len() + 3 * NAME_FRAME_BYTES;
        let own = name.len() + NAME_FRAME_BYTES + serials.get(name).map_or(0, with_serial);
        if bytes + own > NAMES_MAX_BYTES && place > start {
            parts.push(&names[start..place]);
            (start, bytes) = (place, 0);
        }
        bytes += own;
    }
    parts.push(&names[start..]);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_is_sent_whole_in_parts_that_fit() {
        let names = Vec::from_iter((0..30_000).map(|number| format!("PC-{number}.corp.example")));
        let parts = parts_of(&names, &HashMap::new());
        assert_eq!((parts.len(), parts.concat()), (3, names.clone()));
        for part in parts {
            assert!(part.iter().map(|name| name.len() + 2).sum::<usize>() < API_MESSAGE_MAX_BYTES);
        }
        assert_eq!(parts_of(&[], &HashMap::new()).len(), 1);
    }
}
