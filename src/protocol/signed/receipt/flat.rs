//! The receipts that callers get: a [`Signed`](crate::signed::Signed) statement, with each of its fields repeated
//! at the top level.
//!
//! The library documents both `receipt.machine` and `receipt.statement` as fields that a program can move or
//! destructure, which `Deref` cannot offer.

/// Declares the receipt of a statement. The compiler checks that the list of fields is complete.
macro_rules! flat_receipt {
    ($(#[$doc:meta])* $name:ident($statement:ident) { $($field:ident: $type:ty,)+ }) => {
        $(#[$doc])*
        ///
        /// It converts to and from [`Signed`], and has the same JSON form. JSON is written from `statement`,
        /// not from the copies.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(from = "SignedForm", into = "SignedForm")]
        pub struct $name {
            $(
                #[doc = concat!("A copy of [`", stringify!($statement), "::", stringify!($field), "`].")]
                pub $field: $type,
            )+
            /// As [`Signed::statement`].
            pub statement: $statement,
            /// As [`Signed::signature`].
            pub signature: Vec<u8>,
            /// As [`Signed::certificates`].
            pub certificates: Vec<Vec<u8>>,
            /// As [`Signed::proof`].
            pub proof: Vec<Vec<u8>>,
        }

        type SignedForm = Signed<$statement>;

        impl $name {
            /// As [`Signed::new`].
            pub fn new(statement: $statement, tls: &Tls) -> Result<Self, TlsError> {
                Signed::new(statement, tls).map(Self::from)
            }

            /// As [`Signed::verify`]. It fails if either a field or its copy was changed.
            pub fn verify(&self, trust: &TrustAnchors) -> Result<(), StatementError> {
                let signed = Signed::from(self.clone());
                signed.verify(trust)?;
                let copies = $statement { $($field: Clone::clone(&self.$field),)+ };
                if copies == signed.statement {
                    return Ok(());
                }
                Signed { statement: copies, ..signed }.verify(trust)
            }
        }

        impl From<Signed<$statement>> for $name {
            fn from(Signed { statement, signature, certificates, proof }: Signed<$statement>) -> Self {
                let $statement { $($field,)+ } = statement.clone();
                Self { $($field,)+ statement, signature, certificates, proof }
            }
        }

        impl From<$name> for Signed<$statement> {
            fn from($name { statement, signature, certificates, proof, .. }: $name) -> Self {
                Self { statement, signature, certificates, proof }
            }
        }

        impl std::ops::Deref for $name {
            type Target = $statement;

            fn deref(&self) -> &$statement {
                &self.statement
            }
        }
    };
}

pub(super) use flat_receipt;
