// Takes the place of WMI's locator under Wine, which has no BitLocker. It hands the calls of three namespaces to the
// program of server.rs, which describes the messages. Other namespaces go to Wine's own WMI.
//
// It has only the methods that the crate `wmi` calls, and never frees an object.
#define COBJMACROS
#include <winsock2.h>

#include <stdio.h>
#include <wbemcli.h>

#define MESSAGE_MAX 16384
#define PROPERTIES_MAX 16
#define OBJECTS_MAX 16
#define F(function) (void *)function

typedef struct { BSTR name; CIMTYPE type; VARIANT value; } Property;
typedef struct { void *table, *security; BSTR name; DWORD level; } Namespace;
typedef struct { void *table; Namespace *space; BSTR class; LONG count; Property all[PROPERTIES_MAX]; } Object;
typedef struct { void *table; int count, next; Object *all[OBJECTS_MAX]; } Answer;

static ULONG WINAPI one(void *self) { return 1; }
static HRESULT WINAPI same(void *self, REFIID id, void **out) { return *out = self, S_OK; }
static Object *new_object(Namespace *space, BSTR class);

// WMI has a uint32 in a VT_I4.
static VARTYPE carrier(CIMTYPE type) { return type == CIM_UINT32 ? VT_I4 : type; }

// Cuts the text before `separator` off `rest`, which is NULL after the last part.
static WCHAR *cut(WCHAR **rest, WCHAR separator) {
    WCHAR *part = *rest, *end = wcschr(part, separator);
    *rest = end ? (*end = 0, end + 1) : NULL;
    return part;
}

static void parse_value(VARIANT *to, CIMTYPE type, WCHAR *text) {
    V_VT(to) = carrier(type);
    if (type & CIM_FLAG_ARRAY) {
        LONG count = 1;
        for (WCHAR *letter = text; *letter; letter++) count += *letter == ',';
        V_ARRAY(to) = SafeArrayCreateVector(type & ~CIM_FLAG_ARRAY, 0, count);
        for (LONG i = 0; i < count; i++) {
            WCHAR *item = cut(&text, ',');
            BYTE byte = _wtoi(item);
            SafeArrayPutElement(V_ARRAY(to), &i, type == (CIM_UINT8 | CIM_FLAG_ARRAY) ? (void *)&byte : SysAllocString(item));
        }
    } else if (type == CIM_STRING) {
        V_BSTR(to) = SysAllocString(text);
    } else if (type == CIM_BOOLEAN) {
        V_BOOL(to) = *text == '1' ? VARIANT_TRUE : VARIANT_FALSE;
    } else {
        V_I4(to) = wcstoul(text, NULL, 10);
    }
}

// Sends `request`, and replaces it with the answer.
static BOOL exchange(WCHAR *request) {
    char bytes[MESSAGE_MAX];
    DWORD port, size = sizeof port;
    WSADATA unused;
    if (RegGetValueA(HKEY_LOCAL_MACHINE, "SOFTWARE\\FakeWmi", "Port", RRF_RT_DWORD, NULL, &port, &size)) return FALSE;
    WSAStartup(MAKEWORD(2, 2), &unused);
    struct sockaddr_in address = {AF_INET, htons(port), {.S_un.S_addr = htonl(INADDR_LOOPBACK)}};
    SOCKET server = socket(AF_INET, SOCK_STREAM, 0);
    int length = WideCharToMultiByte(CP_UTF8, 0, request, wcslen(request), bytes, sizeof bytes, NULL, NULL), got = 0;
    if (!connect(server, (void *)&address, sizeof address) && send(server, bytes, length, 0) == length)
        while ((length = recv(server, bytes + got, sizeof bytes - 1 - got, 0)) > 0) got += length;
    closesocket(server);
    request[MultiByteToWideChar(CP_UTF8, 0, bytes, got, request, MESSAGE_MAX)] = 0;
    return got > 0;
}

static HRESULT ask(Namespace *space, const WCHAR *verb, BSTR subject, const WCHAR *method, Object *inputs, Answer *answer) {
    WCHAR message[MESSAGE_MAX], *end = message, *rest = message;
    end += wsprintfW(end, L"%s\t%s\t%lu\t%s\t%s", verb, space->name, space->level, subject, method);
    for (LONG i = 0; inputs && i < inputs->count; i++) {
        Property *own = &inputs->all[i];
        VARIANT text = {0};
        if (V_VT(&own->value) != VT_NULL && SUCCEEDED(VariantChangeType(&text, &own->value, 0, VT_BSTR)))
            end += wsprintfW(end, L"\t%s\t%ld\t=%s", own->name, own->type, V_BSTR(&text));
    }
    wcscpy(end, L"\n");
    if (!exchange(message)) return WBEM_E_TRANSPORT_FAILURE;

    HRESULT result = wcstoul(cut(&rest, '\n'), NULL, 16);
    while (rest && *rest) {
        Object *object = answer->all[answer->count++] = new_object(space, NULL);
        for (WCHAR *line = cut(&rest, '\n'); line;) {
            Property *own = &object->all[object->count++];
            own->name = SysAllocString(cut(&line, '\t'));
            own->type = _wtoi(cut(&line, '\t'));
            WCHAR *value = cut(&line, '\t');
            V_VT(&own->value) = VT_NULL;
            if (*value == '=') parse_value(&own->value, own->type, value + 1);
        }
    }
    return result;
}

// IWbemClassObject

static Property *find(Object *self, LPCWSTR name) {
    for (LONG i = 0; i < self->count; i++)
        if (!_wcsicmp(self->all[i].name, name)) return &self->all[i];
    return NULL;
}

static HRESULT WINAPI get(Object *self, LPCWSTR name, LONG flags, VARIANT *value, CIMTYPE *type, LONG *flavour) {
    Property *own = find(self, name);
    if (!own) return WBEM_E_NOT_FOUND;
    if (type) *type = own->type;
    return VariantCopy(value, &own->value);
}

static HRESULT WINAPI put(Object *self, LPCWSTR name, LONG flags, VARIANT *value, CIMTYPE type) {
    Property *own = find(self, name);
    if (!own) return WBEM_E_NOT_FOUND;
    if (type || (V_VT(value) != VT_NULL && V_VT(value) != carrier(own->type))) return WBEM_E_TYPE_MISMATCH;
    // WMI ignores case, and the fake wants the caller's spelling.
    own->name = SysAllocString(name);
    return VariantCopy(&own->value, value);
}

static HRESULT WINAPI get_names(Object *self, LPCWSTR qualifier, LONG flags, VARIANT *value, SAFEARRAY **out) {
    *out = SafeArrayCreateVector(VT_BSTR, 0, self->count);
    for (LONG i = 0; i < self->count; i++) SafeArrayPutElement(*out, &i, self->all[i].name);
    return S_OK;
}

static HRESULT WINAPI spawn(Object *self, LONG flags, Object **out) { return *(*out = new_object(NULL, NULL)) = *self, S_OK; }

static HRESULT WINAPI get_method(Object *self, LPCWSTR name, LONG flags, Object **inputs, Object **outputs) {
    Answer answer = {0};
    HRESULT result = ask(self->space, L"inputs", self->class, name, NULL, &answer);
    return *inputs = answer.all[0], result;
}

static Object *new_object(Namespace *space, BSTR class) {
    static IWbemClassObjectVtbl table = {F(same), F(one), F(one), .Get = F(get), .Put = F(put), .GetNames = F(get_names),
                                         .SpawnInstance = F(spawn), .GetMethod = F(get_method)};
    Object *new = malloc(sizeof *new);
    return *new = (Object){&table, space, class}, new;
}

// IEnumWbemClassObject and IWbemServices

static HRESULT WINAPI next(Answer *self, LONG wait, ULONG count, Object **out, ULONG *got) {
    *got = self->next < self->count;
    *out = *got ? self->all[self->next++] : NULL;
    return *got ? S_OK : WBEM_S_FALSE;
}

static HRESULT WINAPI query(Namespace *self, BSTR language, BSTR words, LONG flags, void *context, Answer **out) {
    static IEnumWbemClassObjectVtbl table = {F(same), F(one), F(one), .Next = F(next)};
    *(*out = malloc(sizeof **out)) = (Answer){&table};
    return ask(self, L"query", words, L"", NULL, *out);
}

static HRESULT WINAPI get_class(Namespace *self, BSTR class, LONG flags, void *context, Object **out, void *call) {
    return *out = new_object(self, SysAllocString(class)), S_OK;
}

static HRESULT WINAPI execute(Namespace *self, BSTR path, BSTR method, LONG flags, void *context, Object *in, Object **out, void *call) {
    Answer answer = {0};
    HRESULT result = ask(self, L"call", path, method, in, &answer);
    return *out = answer.all[0], result;
}

static HRESULT WINAPI set_blanket(void *security, Namespace *self, DWORD service, DWORD authority, void *name, DWORD level,
                                  DWORD impersonation, void *identity, DWORD abilities) {
    return self->level = level, S_OK;
}

static HRESULT WINAPI namespace_as(Namespace *self, REFIID id, void **out) {
    return *out = IsEqualIID(id, &IID_IClientSecurity) ? (void *)&self->security : self, S_OK;
}

// IWbemLocator and its factory

static HRESULT WINAPI open_namespace(void *self, BSTR name, BSTR user, BSTR password, BSTR locale, LONG flags, BSTR authority,
                                     void *context, void **out) {
    static IClientSecurityVtbl security = {F(same), F(one), F(one), .SetBlanket = F(set_blanket)};
    static IWbemServicesVtbl table = {F(namespace_as), F(one), F(one), .GetObject = F(get_class), .ExecQuery = F(query),
                                      .ExecMethod = F(execute)};
    Namespace *space = malloc(sizeof *space);
    *space = (Namespace){&table, &security, SysAllocString(name)};
    HRESULT result = ask(space, L"open", L"", L"", NULL, &(Answer){0});
    if (result != WBEM_E_INVALID_NAMESPACE) return *out = space, result;

    IClassFactory *factory;
    IWbemLocator *of_wine;
    LPFNGETCLASSOBJECT get_factory = F(GetProcAddress(LoadLibraryA("C:\\windows\\system32\\wbem\\wbemprox.dll"), "DllGetClassObject"));
    get_factory(&CLSID_WbemLocator, &IID_IClassFactory, (void **)&factory);
    IClassFactory_CreateInstance(factory, NULL, &IID_IWbemLocator, (void **)&of_wine);
    return IWbemLocator_ConnectServer(of_wine, name, user, password, locale, flags, authority, context, (void *)out);
}

static HRESULT WINAPI create(void *self, void *outer, REFIID id, void **out) {
    static IWbemLocatorVtbl table = {F(same), F(one), F(one), F(open_namespace)};
    static IWbemLocator locator = {&table};
    return *out = &locator, S_OK;
}

HRESULT WINAPI DllGetClassObject(REFCLSID class, REFIID id, void **out) {
    static IClassFactoryVtbl table = {F(same), F(one), F(one), F(create), F(one)};
    static IClassFactory factory = {&table};
    return *out = &factory, S_OK;
}
