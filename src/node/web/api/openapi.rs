//! The parts of the OpenAPI document that all operations share. The rest is derived from the handlers.

use serde_json::{Value, json};
use utoipa::PartialSchema as _;
use utoipa::openapi::OpenApi;

use super::{ErrorDocument, IDEMPOTENCY_KEY};

const ERRORS: [(&str, &str); 8] = [
    ("400", "The request is not well formed. Nothing was changed."),
    ("401", "The certificate or token is missing or not valid."),
    ("403", "The role or the policy does not allow it, or a second person must approve it."),
    ("404", "There is no such key or request."),
    ("409", "The request conflicts with what is stored."),
    ("429", "A limit is reached. Retry-After says for how long."),
    ("500", "The node failed. Try another one."),
    (
        "503",
        "No quorum answered, or this node does not serve. The request may still take effect; repeating it is safe.",
    ),
];
const REPORT_SCHEMA: &str = include_str!("../../../domain/computers/reported/report.schema.json");

pub(super) fn complete(derived: &OpenApi) -> Value {
    let mut document = json!(derived);
    document["info"] = json!({
        "title": "Strongroom",
        "description": "A replicated escrow for disk-encryption recovery keys and compliance records",
        "version": env!("CARGO_PKG_VERSION"),
    });
    document["security"] = json!([{"certificate": []}, {"token": []}]);
    document["components"]["securitySchemes"] = json!({
        "certificate": {"type": "mutualTLS"},
        "token": {"type": "http", "scheme": "bearer", "bearerFormat": "JWT"},
    });
    let schemas = &mut document["components"]["schemas"];
    schemas["Error"] = json!(ErrorDocument::schema());
    add_report_schema(schemas);
    for (method, operation) in members(&mut document["paths"]).flat_map(|(_, path)| members(path)) {
        for (status, description) in ERRORS {
            let content = json!({"application/json": {"schema": {"$ref": "#/components/schemas/Error"}}});
            operation["responses"][status] = json!({"description": description, "content": content});
        }
        if method == "post" {
            let mut parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
            parameters.push(json!({
                "name": IDEMPOTENCY_KEY,
                "in": "header",
                "description": "The same for every retry of one request, at any node. A retry makes no second record.",
                "schema": {"type": "string"},
            }));
            operation["parameters"] = parameters.into();
        }
    }
    document
}

/// Adds the schema of compliance documents. Its definitions become components, because few tools read `$defs`.
fn add_report_schema(schemas: &mut Value) {
    let text = REPORT_SCHEMA.replace("#/$defs/", "#/components/schemas/compliance_");
    let mut report: Value = serde_json::from_str(&text).expect("a test reads this file");
    for (name, definition) in members(&mut report["$defs"]) {
        schemas[format!("compliance_{name}")] = definition.take();
    }
    let keywords = members(&mut report).filter(|(keyword, _)| !keyword.starts_with('$'));
    schemas["ComplianceDocument"] =
        keywords.map(|(keyword, value)| (keyword.clone(), value.take())).collect();
}

fn members(object: &mut Value) -> impl Iterator<Item = (&String, &mut Value)> {
    object.as_object_mut().into_iter().flatten()
}
