//! Queries and methods of WMI, with parameters and results as [`Value`]s.
//!
//! A secret in an output moves into a [`Value`], which is wiped. The copies that the crate `wmi` and Windows make of a
//! parameter are freed without being wiped.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use strongroom_util::mutex::lock;
use wmi::{AuthLevel, IWbemClassWrapper, Variant, WMIConnection, WMIError};

use crate::bitlocker::{Fault, Outputs, Value};

/// `WBEM_E_TYPE_MISMATCH`, for an answer that cannot be read.
const TYPE_MISMATCH: Fault = Fault(0x8004_1005);
const RETURN_VALUE: &str = "ReturnValue";
/// Most instances that are read from one query.
const INSTANCES_MAX: usize = 4_096;

/// A connection to one namespace. None is kept for long, because a restart of WMI's service would break it.
pub(super) struct Namespace(WMIConnection);

/// The start of the call in progress. Only one thread calls WMI.
static CALLING_SINCE: Mutex<Option<Instant>> = Mutex::new(None);

/// How long the present call has taken. WMI has no timeout, and a provider can hang on a failing disk.
pub(super) fn time_of_call() -> Duration {
    lock(&CALLING_SINCE).map_or(Duration::ZERO, |since| since.elapsed())
}

fn timed<T>(call: impl FnOnce() -> Result<T, WMIError>) -> Result<T, Fault> {
    *lock(&CALLING_SINCE) = Some(Instant::now());
    let answer = call();
    *lock(&CALLING_SINCE) = None;
    answer.map_err(fault)
}

/// An instance that a query has found. A property that is missing, null or of another type reads as empty.
pub(super) struct Instance(IWbemClassWrapper);

impl Namespace {
    /// BitLocker and the TPM refuse a connection without packet privacy.
    pub fn open(path: &str) -> Result<Self, Fault> {
        let connection = timed(|| WMIConnection::with_namespace_path(path))?;
        connection.set_proxy_blanket(AuthLevel::PktPrivacy).map_err(fault)?;
        Ok(Self(connection))
    }

    pub fn instances(&self, class: &str) -> Result<Vec<Instance>, Fault> {
        timed(|| {
            let found = self.0.exec_query(format!("SELECT * FROM {class}"))?;
            found.take(INSTANCES_MAX).map(|instance| instance.map(Instance)).collect()
        })
    }

    /// Calls a method of the instance of `class` at `path`. A `ReturnValue` other than 0 is a fault.
    pub fn call(
        &self,
        class: &str,
        path: &str,
        method: &str,
        inputs: &[(&str, Value)],
    ) -> Result<Outputs, Fault> {
        let signature = timed(|| self.0.get_object(class)?.get_method(method))?;
        let parameters = signature.map(|signature| signature.spawn_instance()).transpose().map_err(fault)?;
        for (name, value) in inputs {
            parameters.as_ref().ok_or(TYPE_MISMATCH)?.put_property(name, variant(value)).map_err(fault)?;
        }
        let answer = timed(|| self.0.exec_method(path, method, parameters.as_ref()))?.ok_or(TYPE_MISMATCH)?;
        // First, because the other outputs of a call that failed may be unreadable.
        match Instance(answer.clone()).number(RETURN_VALUE).ok_or(TYPE_MISMATCH)? {
            0 => {}
            code => return Err(Fault(code)),
        }
        let mut outputs = Outputs::new();
        for name in answer.list_properties().map_err(fault)?.into_iter().filter(|name| name != RETURN_VALUE) {
            if let Some(value) = value(answer.get_property(&name).map_err(fault)?) {
                outputs.insert(name, value);
            }
        }
        Ok(outputs)
    }
}

impl Instance {
    pub fn text(&self, name: &str) -> String {
        if let Some(Value::Text(text)) = &self.value(name) { text.trim().to_owned() } else { String::new() }
    }

    pub fn texts(&self, name: &str) -> Vec<String> {
        if let Some(Value::Texts(texts)) = &self.value(name) { texts.clone() } else { Vec::new() }
    }

    pub fn number(&self, name: &str) -> Option<u32> {
        if let Some(Value::Number(number)) = self.value(name) { Some(number) } else { None }
    }

    pub fn flag(&self, name: &str) -> bool {
        self.value(name) == Some(Value::Flag(true))
    }

    fn value(&self, name: &str) -> Option<Value> {
        value(self.0.get_property(name).ok()?)
    }
}

/// The crate sends `UI4` as `VT_I4`, which is how WMI wants a `uint32`.
fn variant(value: &Value) -> Variant {
    match value {
        Value::Number(number) => Variant::UI4(*number),
        Value::Flag(flag) => Variant::Bool(*flag),
        Value::Text(text) => Variant::String(text.clone()),
        Value::Texts(texts) => Variant::Array(texts.iter().cloned().map(Variant::String).collect()),
        Value::Bytes(bytes) => Variant::Array(bytes.iter().copied().map(Variant::UI1).collect()),
    }
}

/// `None` for null. The crate gives a null array as an empty one, so that counts as null too.
fn value(variant: Variant) -> Option<Value> {
    let byte = |item: &Variant| if let Variant::UI1(byte) = item { Some(*byte) } else { None };
    let text = |item| if let Variant::String(text) = item { Some(text) } else { None };
    Some(match variant {
        Variant::UI1(number) => Value::Number(number.into()),
        Variant::UI2(number) => Value::Number(number.into()),
        Variant::UI4(number) => Value::Number(number),
        Variant::I4(number) => Value::Number(number.cast_unsigned()),
        Variant::Bool(flag) => Value::Flag(flag),
        Variant::String(text) => Value::Text(text),
        Variant::Array(items) => match items.first()? {
            Variant::UI1(_) => Value::Bytes(items.iter().map(byte).collect::<Option<_>>()?),
            _ => Value::Texts(items.into_iter().map(text).collect::<Option<_>>()?),
        },
        _ => return None,
    })
}

fn fault(error: WMIError) -> Fault {
    match error {
        WMIError::HResultError { hres } => Fault(hres.cast_unsigned()),
        _ => TYPE_MISMATCH,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The provider of the registry has the types that BitLocker has, and Wine has it too.
    #[test]
    fn a_method_takes_and_gives_numbers_texts_and_arrays() {
        let namespace = Namespace::open(r"root\CIMV2").unwrap();
        let keys_in = |key: &str| {
            let inputs =
                [("hDefKey", Value::Number(0x8000_0002)), ("sSubKeyName", Value::Text(key.to_owned()))];
            namespace.call("StdRegProv", "StdRegProv", "EnumKey", &inputs)
        };
        let outputs = keys_in("SOFTWARE").unwrap();
        assert!(matches!(&outputs["sNames"], Value::Texts(names) if names.contains(&"Microsoft".to_owned())));
        assert!(!outputs.contains_key("ReturnValue"));
        assert_eq!(keys_in("No such key").err(), Some(Fault(2)));
    }

    #[test]
    fn a_missing_namespace_is_a_fault_with_its_code() {
        assert_eq!(Namespace::open(r"root\NoSuchNamespace").err(), Some(Fault(0x8004_100E)));
    }
}
